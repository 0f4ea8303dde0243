# frozen_string_literal: true

module Raftcached
  # A point in monotonic time.
  class Deadline
    def initialize(seconds)
      @at = now + seconds
    end

    # The seconds that remain, or 0.
    def left = [@at - now, 0.0].max

    def passed? = left.zero?

    private

    def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  end
end
