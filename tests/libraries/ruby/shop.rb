# frozen_string_literal: true

require "json"
require "securerandom"
require "socket"

Coupon = Struct.new(:code) unless ENV["NEXT_RELEASE"]

# The steps of README.md, for a class with `request`, `session`, `log_out` and `messages`.
module Shop
  ATTRIBUTES = %w[user cart token verified colour size text].freeze

  def steps = request.params["do"].to_s.split(",")

  # Returns the page's JSON.
  def run_steps
    session["user"]
    results = {}
    steps.each { |step| run_step(results, *step.split(":", 3)) }
    JSON.generate(ATTRIBUTES.to_h { |name| [name, session[name]] }.merge(results))
  end

  def stream_body
    port = request.cookies["backend"]
    Enumerator.new do |lines|
      lines << "first\n"
      wait_for(port)
      lines << "last\n"
    end
  end

  private

  def run_step(results, step, name = nil, value = nil) # rubocop:disable Metrics
    case step
    when "set" then session[name] = value
    when "add" then (session["cart"] ||= []) << name
    when "take" then results["take"] = session.delete(name)
    when "fill" then session["text"] = SecureRandom.hex(name.to_i / 2)
    when "verify" then session["verified"] = session["user"]
    when "rotate" then rotate
    when "login" then log_in(name)
    when "submit" then log_in(name) if session.delete("token")
    when "logout" then log_out
    when "flash" then messages["flash"] = name
    when "flashed" then results["flashed"] = take_message
    when "coupon" then session["coupon"] = Coupon.new("tea")
    when "wait" then wait_for(request.cookies["backend"])
    when "redirect", "stream" then nil
    else raise "the step #{step} fails"
    end
  end

  def rotate = request.session_options[:renew] = true

  def log_in(name)
    rotate
    session["user"] = name
  end

  def take_message = messages["flash"].tap { messages.delete("flash") }

  def wait_for(port) = TCPSocket.open("127.0.0.1", port, &:read)
end
