# frozen_string_literal: true

require "io/wait"
require "socket"
require_relative "error"
require_relative "reply"

module Raftcached
  # A socket that speaks memcached's text protocol. Any exception leaves it unusable.
  class Connection
    # With the exptime -1, a server that needs no password keeps none as an item.
    LOGIN = "set raftcached:login 0 -1"
    LINE_LENGTH_MAX = 1024
    CHUNK_LENGTH = 65_536

    def self.open(settings, timeout)
      connection = new(connect(settings, timeout))
      secret = settings.credentials
      connection.exchange(["#{LOGIN} #{secret.bytesize}\r\n#{secret}"], timeout) if secret
      ready = connection
    ensure
      connection&.close unless ready
    end

    def self.connect(settings, timeout)
      host, port = settings.address
      return Addrinfo.unix(host).connect(timeout: timeout.left) unless port

      socket = Socket.tcp(host, port, connect_timeout: timeout.left, resolv_timeout: timeout.left)
      socket.tap { socket.setsockopt(:TCP, :NODELAY, true) }
    rescue SystemCallError, SocketError, IOError => e
      raise NoOutcome, "cannot connect: #{e.message}"
    end
    private_class_method :connect

    def initialize(socket)
      @socket = socket
      @buffer = "".b
    end

    # An idle connection has something to read only if the server has closed it.
    def usable? = @buffer.empty? && !@socket.wait_readable(0)

    def close = @socket.close

    def exchange(commands, timeout)
      transmit(commands.map { |command| "#{command}\r\n".b }.join, timeout)
      commands.map { receive(timeout) }
    rescue SystemCallError, IOError => e
      raise NoOutcome, "the connection broke: #{e.message}"
    end

    private

    def transmit(bytes, timeout)
      until bytes.empty?
        @socket.wait_writable(timeout.left) or raise NoOutcome, "timed out"
        sent = @socket.write_nonblock(bytes, exception: false)
        bytes = bytes.byteslice(sent..) if sent.is_a?(Integer)
      end
    end

    def receive(timeout)
      fill(timeout) until (length = @buffer.index("\r\n")) || @buffer.size > LINE_LENGTH_MAX
      raise Error, "the reply is not in memcached's protocol" unless length

      reply = Reply.new(take(length, timeout))
      reply.value = take(length, timeout) if (length = reply.value_length)
      reply
    end

    # Returns that many bytes, and skips the line end after them.
    def take(length, timeout)
      fill(timeout) while @buffer.size < length + 2
      bytes = @buffer.slice!(0, length + 2)
      bytes.delete_suffix!("\r\n") or raise Error, "a value has the wrong length"
    end

    def fill(timeout)
      @socket.wait_readable(timeout.left) or raise NoOutcome, "timed out"
      chunk = @socket.read_nonblock(CHUNK_LENGTH, exception: false) or raise EOFError, "closed"
      @buffer << chunk if chunk.is_a?(String)
    end
  end
end
