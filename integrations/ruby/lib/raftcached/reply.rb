# frozen_string_literal: true

require_relative "error"

module Raftcached
  # One reply in memcached's text protocol.
  class Reply
    attr_reader :code
    # `repeated` says whether an earlier attempt of the command may have run.
    attr_accessor :value, :repeated

    def initialize(line)
      @line = line
      @code = line[/\A\S+/]
      @value = "".b
      @repeated = false
      raise NoOutcome, line if line == "SERVER_ERROR timed out, outcome unknown"
      raise Error, line.dump[1...-1] if @code.nil? || @code.end_with?("ERROR")
    end

    # Whether the reply has the first code. Raises unless it has one of the codes.
    def is?(wanted, *others)
      return @code == wanted if @code == wanted || others.include?(@code)

      unexpected
    end

    # The number after a flag's letter.
    def number(flag) = Integer(@line[/ #{flag}(-?\d+)(?= |\z)/, 1] || unexpected, 10)

    # The length of the value that follows, if any.
    def value_length
      Integer(@line[/\AVA (\d{1,10})(?= |\z)/, 1] || unexpected, 10) if @code == "VA"
    end

    private

    def unexpected = raise(Error, "unexpected reply #{@line.dump}")
  end
end
