# frozen_string_literal: true

require "zlib"
require_relative "error"
require_relative "missing_class"

module Raftcached
  # Converts sessions to and from the values of a stock store.
  class Codec
    FORMATS = %i[dalli redis_store cache_store].freeze
    # These are dalli's flags and its threshold.
    SERIALIZED = 1
    COMPRESSED = 2
    COMPRESSION_MIN = 4096

    def initialize(format, serializer)
      @format = format
      @serializer = serializer
      @coder = serializer
      return unless format == :cache_store

      require_relative "cache_coder"
      @coder = CacheCoder.new
    end

    # A value of Rails' cache may hold an expiry time of its own, which only a write removes.
    def touchable? = @format != :cache_store

    def fingerprint(value) = @serializer.dump([value])

    # Returns the value and its flags.
    def dump(entries)
      value = @coder.dump(entries).b
      return [value, 0] unless @format == :dalli
      return [value, SERIALIZED] if value.bytesize < COMPRESSION_MIN

      [Zlib.deflate(value), SERIALIZED | COMPRESSED]
    end

    def load(value, flags)
      value = Zlib.inflate(value) if flags.anybits?(COMPRESSED)
      entries = MissingClass.skip(value) { |bytes| @coder.load(bytes.dup).to_hash }
      entries.transform_keys(&:to_s).compact
    rescue StandardError => e
      # The message may quote the session.
      raise Undecodable, e.class.to_s
    end
  end
end
