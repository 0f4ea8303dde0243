# frozen_string_literal: true

require_relative "deadline"

module Raftcached
  # A session as one read has found it.
  class Item
    # `expiry` is nil for an item that never expires. The application may change `entries`.
    attr_reader :key, :cas_unique, :expiry, :entries

    def initialize(key, reply, codec)
      @key = key
      @codec = codec
      @cas_unique = reply.number("c")
      @expiry = reply.number("t").negative? ? nil : Deadline.new(reply.number("t"))
      @entries = codec.load(reply.value, reply.number("f"))
      @fingerprints = fingerprints(@entries)
    end

    def names = @fingerprints.keys

    def holds?(entries) = fingerprints(entries) == @fingerprints

    # The names that `entries` adds, changes or lacks, compared with the time of the read.
    def changes(entries)
      others = fingerprints(entries)
      (names | others.keys).reject { |name| others[name] == @fingerprints[name] }
    end

    def expires_within?(seconds) = !@expiry.nil? && @expiry.left < seconds

    private

    # Serialized, because many classes lack `==`, and the application changes values in place.
    def fingerprints(entries) = entries.transform_values { |value| @codec.fingerprint(value) }
  end
end
