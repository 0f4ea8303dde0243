# frozen_string_literal: true

require "logger"
require "rails"
require "action_controller/railtie"
require "active_support/core_ext/integer/time"
require "raftcached"
require_relative "shop"

# The shop on Rails.
class Application < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.root = Dir.pwd
  config.eager_load = false
  config.secret_key_base = "for tests"
  config.logger = Logger.new($stderr)
  config.log_level = :warn
  config.hosts.clear
  initializer("shop.sessions") { load "./settings.rb" }
end
Application.initialize!

# Every page of the shop.
class PagesController < ActionController::Base
  include Shop

  def plain = head(:ok)

  def show
    json = run_steps
    return redirect_to("/") if steps.last == "redirect"
    return render(json:) unless steps.last == "stream"

    # Rack::ETag would hold the body back otherwise.
    headers["Last-Modified"] = Time.now.httpdate
    self.response_body = stream_body
  end

  private

  def log_out = reset_session

  def messages = flash
end

Application.routes.draw do
  root "pages#show"
  get "plain", to: "pages#plain"
end
run Application
