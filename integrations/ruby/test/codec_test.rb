# frozen_string_literal: true

require_relative "helper"

class CodecTest < Minitest::Test
  CODEC = Raftcached::Codec.new(:dalli, Marshal)
  REMOVED = <<~RUBY
    class Cart; end
    Pair = Struct.new(:first_one)
    class Packed; def _dump(_) = "p"; end
    class Custom; def marshal_dump = [1]; end
    module Shop; class Coupon; end; end
    objects = [Cart, Cart, Pair, Packed, Custom, Shop::Coupon].map(&:new)
    entries = objects.each_with_index.to_h { |object, at| [at.to_s, [object]] }
    print Marshal.dump({ "first" => CartItem.new, **entries, "user" => "ann" })
  RUBY

  def setup
    Object.const_set(:CartItem, Class.new) unless defined?(CartItem)
    @value = IO.popen([RbConfig.ruby, "-e", "class CartItem; end; #{REMOVED}"], "rb", &:read)
  end

  def test_only_the_entries_with_a_removed_class_are_dropped
    assert_equal %w[first user], CODEC.load(@value, 1).keys
  end

  def test_damaged_values_are_undecodable_or_sessions
    random = Random.new(FUZZ_SEED)
    outcomes = Array.new(300) do
      bytes = @value.dup
      # Marshal allocates as much as a damaged length says, so all lengths stay short.
      bytes.setbyte(random.rand(bytes.size), random.rand(5..127))
      CODEC.load(bytes, 1).class
    rescue Raftcached::Undecodable => e
      e.class
    end
    assert_equal [Hash, Raftcached::Undecodable], outcomes.uniq.sort_by(&:name)
  end

  def test_only_the_format_of_dalli_has_flags
    large = { "text" => "a" * 5000 }
    value, flags = CODEC.dump(large)
    assert_equal [3, large], [flags, CODEC.load(value, flags)]
    assert_equal [Marshal.dump(large), 0], Raftcached::Codec.new(:redis_store, Marshal).dump(large)
  end
end
