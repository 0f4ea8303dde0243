# frozen_string_literal: true

require_relative "error"
require_relative "items"
require_relative "lifetime"
require_relative "settings"
require_relative "visit"

module Raftcached
  # The part of the middleware that Rack and Rails share, for a subclass of `PersistedSecure`.
  module Store
    def initialize(app, options = {})
      @settings = Settings.new(options)
      @items = Items.new(@settings)
      lifetime(options) # An invalid value fails the start, and not each page.
      # Every page can print the other options, so they must not include the password.
      super(app, options.except(*Settings::NAMES))
      @visit_header = "raftcached.visit.#{key}"
    end

    def context(env, app = @app)
      visit = env[@visit_header] = Visit.new(@items, @settings) { generate_sid }
      response = nil
      status, headers, body = super(env, ->(inner) { response = app.call(inner) })
      return failure_page(env, visit.late_failure, headers) if visit.late_failure

      # Sinatra answers every error with 500.
      answer = [visit.failure && status == 500 ? 503 : status, headers, body]
    ensure
      response[2].close if !answer && response && response[2].respond_to?(:close)
      visit&.close
    end

    def commit_session(request, response)
      visit = visit_of(request)
      # The application has rescued the error, and would show the user a guest's page.
      raise visit.failure if visit.failure && response.status.to_i < 500
      return if visit.failure

      # Rack would end the session before it is read.
      request.session.to_hash if request.session_options.values_at(:renew, :drop).any?
      begin
        super
      rescue ReadError
        # The page has not used its session, which Rack reads only to refresh it.
      end
    end

    private

    # Of the page's headers, only the cookies remain.
    def failure_page(env, error, headers = {})
      env["rack.errors"].puts("#{error.class}: #{error.message}")
      cookies = headers.to_h.select { |name, _| name.casecmp?("set-cookie") }
      body = env["REQUEST_METHOD"] == "HEAD" ? [] : ["The session store has failed.\n"]
      [error.is_a?(ReadError) ? 503 : 500, { "content-type" => "text/plain", **cookies }, body]
    end

    def find_session(request, sid)
      visit_of(request).load(sid, lifetime(request.session_options))
    end

    def write_session(request, sid, session, options)
      visit_of(request).save(session, lifetime(options))
      sid
    end

    def delete_session(request, _sid, options)
      sid = visit_of(request).restart
      sid unless options[:drop]
    end

    # The cookie of a slow page would replace that of a login, unless its session still exists.
    def set_cookie(request, response, cookie)
      return unless visit_of(request).confirmed?

      # Pages that need no refresh send no cookie, so the cookie needs the slack of its item.
      slack = lifetime(cookie).slack
      cookie[:max_age] = cookie[:max_age].to_i + slack if cookie[:max_age]
      cookie[:expires] += slack if cookie[:expires].is_a?(Time)
      super
    end

    # A cookie with `max_age` is resent only when its item is refreshed.
    def lifetime(options) = Lifetime.new(options[:expire_after] || options[:max_age])

    def visit_of(request) = request.get_header(@visit_header)
  end
end
