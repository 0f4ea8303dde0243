# frozen_string_literal: true

require_relative "deadline"
require_relative "error"

module Raftcached
  # Keeps an outage from occupying every thread, so that pages without a session are still served.
  #
  # A slow failure trips the breaker, and any success resets it. Meanwhile one call at a time, the
  # probe, reaches the store. At worst, other calls fail until a hanging probe has timed out, and
  # for REST_SECONDS longer, although the store is back.
  class Breaker
    SLOW_SECONDS = 1
    # Other calls wait until the probe is this old, because a store that is back replies sooner.
    PATIENCE_SECONDS = 0.25
    # After a slow probe, a process with only one thread needs time for the waiting requests.
    REST_SECONDS = 0.25

    def initialize
      @mutex = Mutex.new
      @probe_ended = ConditionVariable.new
      @tripped = false
      @patience = nil
      @rest = Deadline.new(0)
    end

    # Yields whether the call is the probe.
    def guard
      probe = nil
      # A request's timeout that interrupted this assignment would leave a probe that never ends.
      Thread.handle_interrupt(Object => :never) { probe = admit }
      observe(probe) { yield probe }
    ensure
      end_probe if probe
    end

    private

    def observe(probe)
      slow = Deadline.new(SLOW_SECONDS)
      yield.tap { @tripped = false }
    rescue Error
      @tripped ||= slow.passed?
      @rest = Deadline.new(REST_SECONDS) if probe && slow.passed?
      raise
    end

    def admit
      @mutex.synchronize do
        @probe_ended.wait(@mutex, @patience.left) while @tripped && @patience&.passed? == false
        return false unless @tripped
        raise Error, "not tried, because recent requests have failed" if @patience || !@rest.passed?

        @patience = Deadline.new(PATIENCE_SECONDS)
        true
      end
    end

    def end_probe
      @mutex.synchronize do
        @patience = nil
        @probe_ended.broadcast
      end
    end
  end
end
