# frozen_string_literal: true

require "active_support"
require "active_support/core_ext/numeric/time"
require_relative "helper"

class SettingsTest < Minitest::Test
  INVALID = {
    server: ["", "a:0", "a:65536", "a:1,b:2", ["a:1"], nil, "redis://:hunter2@a", "a\n", "\xFF"],
    timeout: [0, "3", nil], format: [:json], serializer: [:json], database: [16, "1", 1.0],
    namespace: ["", "a b", "a\r\n", "a" * 101, -> { "a" }], expire_after: ["7200", Float::NAN],
    password: ["hunter2"], password_file: ["/missing", "/", File::NULL], memcache_server: ["a:1"]
  }.freeze

  def settings(**options) = Raftcached::Settings.new(options)

  def test_invalid_options_are_named_without_the_password
    INVALID.each do |name, values|
      values.each do |value|
        error = assert_raises(ArgumentError, value.inspect) do
          Rack::Session::Raftcached.new(nil, name => value)
        end
        assert_includes error.message, name.to_s
        refute_includes error.message, "hunter2"
      end
    end
  end

  def test_addresses
    addresses = ["agent", "[::1]:5", "/run/a.sock"].map { |server| settings(server:).address }
    assert_equal [["agent", 11_211], ["::1", 5], ["/run/a.sock", nil]], addresses
  end

  def test_a_password_file_from_windows
    File.write(password_file = "#{DIRECTORY}/password", "\uFEFFshop:a:ü b\r\n")
    assert_equal "shop a:ü b".b, settings(password_file:).credentials
  end

  def test_keys
    id = Rack::Session::SessionId.new("a" * 32)
    assert_equal "rack:session:#{id}", settings(plain_ids: true).keys(id).first
    assert_equal "~db1~shop:_session_id:#{id.private_id}",
                 settings(format: :cache_store, database: 1, namespace: :shop).keys(id).first
  end

  def test_lifetimes
    exptimes = [nil, -5, 10, 2.hours].map { |seconds| Raftcached::Lifetime.new(seconds).exptime }
    assert_equal [0, 2, 11, 7260], exptimes
    assert_in_delta Time.now.to_i + 30.days + 60, Raftcached::Lifetime.new(30.days).exptime, 5
    assert_equal 0x7fffffff, Raftcached::Lifetime.new(36_500.days).exptime
  end
end
