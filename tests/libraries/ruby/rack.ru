# frozen_string_literal: true

require_relative "shop"

# One page of the shop on plain Rack.
class Page
  include Shop
  attr_reader :request

  def initialize(env)
    @request = Rack::Request.new(env)
  end

  def session = request.session
  alias messages session

  def log_out = session.destroy

  def response
    return [200, {}, []] if request.path == "/plain"

    json = run_steps
    return [302, { "location" => "/" }, []] if steps.last == "redirect"

    [200, {}, steps.last == "stream" ? stream_body : [json]]
  end
end

instance_eval(File.read("settings.rb"), "settings.rb")
run ->(env) { Page.new(env).response }
