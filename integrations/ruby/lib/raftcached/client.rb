# frozen_string_literal: true

require_relative "breaker"
require_relative "connection"
require_relative "deadline"
require_relative "error"

module Raftcached
  # Lends each call a connection of its own, and repeats commands that have no outcome.
  class Client
    # Attempts begin for this long, which covers a restart of the agent.
    RETRY_SECONDS = 3
    PAUSE_SECONDS = 0.05
    IDLE_MAX = 64

    def initialize(settings)
      @settings = settings
      @mutex = Mutex.new
      adopt_process
    end

    # Returns one reply for each command, none of which is an error.
    def call(*commands)
      @mutex.synchronize { adopt_process unless @pid == Process.pid }
      @breaker.guard { |probe| call_until(Deadline.new(probe ? 0 : RETRY_SECONDS), commands) }
    rescue Error => e
      raise Error, "session store at #{@settings.server}: #{e.message}", cause: e.cause
    end

    private

    # After a fork, parent and child would read each other's replies from inherited connections.
    def adopt_process
      @idle&.each(&:close)
      @idle = []
      @breaker = Breaker.new
      @pid = Process.pid
    end

    def call_until(deadline, commands)
      sends = 0
      begin
        replies = with_connection do |connection, timeout|
          sends += 1
          connection.exchange(commands, timeout)
        end
        replies.each { |reply| reply.repeated = sends > 1 }
      rescue NoOutcome
        raise if deadline.passed?

        sleep PAUSE_SECONDS
        retry
      end
    end

    # Any exception, also a timeout of the whole request, may leave a reply unread.
    def with_connection
      timeout = Deadline.new(@settings.timeout)
      connection = take_idle || Connection.open(@settings, timeout)
      replies = yield connection, timeout
      @mutex.synchronize { @idle.push(connection) && (connection = nil) if @idle.size < IDLE_MAX }
      replies
    ensure
      connection&.close
    end

    def take_idle
      while (connection = @mutex.synchronize { @idle.pop })
        return connection if connection.usable?

        connection.close
      end
    end
  end
end
