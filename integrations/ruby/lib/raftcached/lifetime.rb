# frozen_string_literal: true

module Raftcached
  # How long a session may be idle. Its item gets some slack, so that few pages need to refresh it.
  class Lifetime
    SLACK_MAX = 60
    # memcached takes a larger exptime for a date.
    RELATIVE_MAX = 30 * 86_400
    DATE_MAX = 0x7fffffff

    # 0 means no expiry.
    attr_reader :seconds

    def initialize(expire_after)
      unless expire_after.nil? || (expire_after.is_a?(Numeric) && expire_after.to_f.finite?)
        raise ArgumentError, "`expire_after` is #{expire_after.inspect}: give a number of seconds"
      end

      # A time that has passed must not mean "never".
      @seconds = expire_after ? [expire_after.to_f.ceil, 1].max : 0
    end

    def slack = [(@seconds + 19) / 20, SLACK_MAX].min

    def exptime
      ttl = @seconds + slack
      ttl <= RELATIVE_MAX ? ttl : [Time.now.to_i + ttl, DATE_MAX].min
    end

    # Whether an item would expire too early or too late. A nil `expiry` means never.
    def stale?(expiry)
      return @seconds.positive? unless expiry

      # The server rounds the time that is left.
      @seconds.zero? || !expiry.left.between?(ttl_min, @seconds + slack + 1)
    end

    private

    def ttl_min = [@seconds, DATE_MAX - Time.now.to_i - SLACK_MAX].min
  end
end
