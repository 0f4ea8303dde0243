# frozen_string_literal: true

require "action_dispatch"
require "action_dispatch/middleware/session/abstract_store"
require "raftcached/store"

module ActionDispatch
  module Session
    # Stores Rails' sessions in raftcached.
    #
    #   config.session_store :raftcached_store, server: "127.0.0.1:11211", expire_after: 2.hours
    class RaftcachedStore < AbstractSecureStore
      include Raftcached::Store

      def initialize(app, options = {})
        super
        statuses = ExceptionWrapper.rescue_responses
        statuses.merge!(Raftcached::ReadError.name => :service_unavailable) { |_, chosen| chosen }
      end
    end
  end
end
