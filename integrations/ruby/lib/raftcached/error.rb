# frozen_string_literal: true

module Raftcached
  # The session store has failed, and the page must fail too.
  class Error < StandardError; end

  # The session could not be read. The page gets status 503.
  class ReadError < Error; end

  # The connection has failed, or the server does not know whether it ran the command.
  class NoOutcome < Error; end

  # The item holds no session that this version of the application can read.
  class Undecodable < Error; end
end
