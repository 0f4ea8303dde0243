# frozen_string_literal: true

require "rack/session/abstract/id"
require "raftcached/store"

module Rack
  module Session
    # Stores Rack's sessions in raftcached.
    #
    #   use Rack::Session::Raftcached, server: "127.0.0.1:11211", expire_after: 7200
    class Raftcached < Abstract::PersistedSecure
      include ::Raftcached::Store

      # Rack has no error pages of its own, and a web server would answer every error with 500.
      def context(env, app = @app)
        super
      rescue ::Raftcached::Error => e
        failure_page(env, e)
      end
    end
  end
end
