# frozen_string_literal: true

require_relative "codec"

module Raftcached
  # The options that are not Rack's own, checked when the application starts.
  class Settings
    DEFAULTS = {
      server: "127.0.0.1:11211", timeout: 3, password_file: nil, username: nil, password: nil,
      format: :dalli, serializer: Marshal, database: 0, plain_ids: false
    }.freeze
    NAMES = [*DEFAULTS.keys, :namespace].freeze
    # Rack ignores unknown options, so these would silently lead to another server.
    STOCK_NAMES = %i[memcache_server redis_server servers redis cache].freeze
    ADDRESS = /\A(?:\[(?<host>[\h:.]+)\]|(?<host>[\w.-]+))(?::(?<port>\d{1,5}))?\z/
    # Anything else could name another item than a session, or change the command.
    PLAIN_ID = /\A\h{32,128}\z/

    # `address` is a host and a port, or the path of a socket and nil.
    attr_reader :server, :address, :timeout, :credentials, :codec

    def initialize(options)
      stock = (options.keys & STOCK_NAMES).first
      raise ArgumentError, "`#{stock}` is for another store: name the agent in `server`" if stock

      @options = DEFAULTS.merge(options)
      @server = @options[:server]
      @address = parse_address
      @timeout = check(:timeout, "1 to 60 seconds") { |seconds| (1..60).cover?(seconds) }.to_f
      @credentials = read_credentials
      @codec = choose_codec
      @prefix = "#{database_prefix}#{namespace_prefix}"
      @plain_ids = @options[:plain_ids]
    end

    # The keys that a session may have. A new session gets the first one.
    def keys(id)
      ids = [id.private_id]
      ids << id.public_id if PLAIN_ID.match?(id.public_id.b)
      (@plain_ids ? ids.reverse : ids).map { |each| "#{@prefix}#{each}" }
    end

    # Error reports print the request's objects, which must not show the password.
    def inspect = "#<#{self.class} #{@server}>"

    private

    def check(name, wanted)
      value = @options[name]
      yield(value) ? value : raise(ArgumentError, "`#{name}` is #{value.inspect}: give #{wanted}")
    end

    def parse_address
      return [@server, nil] if @server.is_a?(String) && %r{\A/[^\0]{1,106}\z}.match?(@server.b)

      match = ADDRESS.match(@server.b) if @server.is_a?(String)
      port = (match&.[](:port) || 11_211).to_i
      return [match[:host], port] if match && port.between?(1, 65_535)

      # The value may be a URL with a password.
      raise ArgumentError, "`server` is not one HOST:PORT or /PATH: name the local agent"
    end

    def read_credentials
      file, *login = @options.values_at(:password_file, :username, :password)
      return if file.nil? && login.none?
      return read_password_file(file) if login.none?
      return login.map(&:b).join(" ") if file.nil? && login.all?(String) && login.none?("")

      raise ArgumentError, "give either `password_file`, or both `username` and `password`"
    end

    def read_password_file(file)
      match = /\A(?:\xEF\xBB\xBF)?([^:\r\n]+):([^\r\n]+)/n.match(File.binread(file))
      match or raise ArgumentError, "`password_file` must begin with a line NAME:PASSWORD"
      match.captures.join(" ")
    rescue SystemCallError => e
      raise ArgumentError, "cannot read `password_file`: #{e.message}"
    end

    def choose_codec
      format = check(:format, "one of #{Codec::FORMATS}") { |name| Codec::FORMATS.include?(name) }
      serializer = check(:serializer, "an object with `dump` and `load`") do |object|
        object.respond_to?(:dump) && object.respond_to?(:load)
      end
      check(:serializer, "Marshal") { serializer == Marshal } if format == :cache_store
      Codec.new(format, serializer)
    end

    def database_prefix
      database = check(:database, "0 to 15") { |number| (0..15).to_a.any? { _1.eql?(number) } }
      "~db#{database}~" unless database.zero?
    end

    def namespace_prefix
      cache = @options[:format] == :cache_store
      @options[:namespace] = cache ? nil : "rack:session" unless @options.key?(:namespace)
      namespace = check(:namespace, "nil, or up to 100 ASCII characters without a space") do |name|
        name.nil? || /\A[!-~]{1,100}\z/.match?(name.to_s.b)
      end
      [namespace, ("_session_id" if cache)].compact.map { |part| "#{part}:" }.join
    end
  end
end
