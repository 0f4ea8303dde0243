# A Rails application whose pages count clicks.
require "action_controller/railtie"
require "active_support/core_ext/numeric/time"

class Shop < Rails::Application
  config.eager_load = false
  config.secret_key_base = "for tests"
  config.logger = Logger.new($stderr, level: :warn)
  config.hosts.clear
end

# PAGE guard
# PAGE settings
# REDIS_PAGE redis

class ClicksController < ActionController::Base
  before_action do
    lifetime = cookies[:lifetime]
    if lifetime
      request.session_options[:expire_after] = lifetime == "0" ? nil : lifetime.to_i
    end
  end

  def click
    session[:clicks] = (session[:clicks] || 0) + 1
    read
  end

  def read
    render plain: session[:clicks].to_s
    TCPSocket.open("127.0.0.1", cookies[:backend], &:read) if cookies[:backend]
  end

  def large
    session[:large] = Random.bytes(2 << 20)
    read
  end

  def login
    request.session_options[:renew] = true
    click
  end

  def logout
    reset_session
    head :ok
  end
end

Shop.initialize!
Shop.routes.draw do
  root "clicks#click"
  %w[read large login logout].each { |page| get page, to: "clicks##{page}" }
end
run Shop
