# frozen_string_literal: true

require "active_support"
require "active_support/cache"

module Raftcached
  # Serializes as Rails' cache does, in the format version that the application has chosen.
  class CacheCoder < ActiveSupport::Cache::Store
    def dump(entries) = serialize_entry(ActiveSupport::Cache::Entry.new(entries))

    def load(bytes) = deserialize_entry(bytes).value
  end
end
