# frozen_string_literal: true

require "rack/session/raftcached"

if defined?(ActionDispatch::Session)
  ActionDispatch::Session.autoload :RaftcachedStore, "action_dispatch/session/raftcached_store"
end
