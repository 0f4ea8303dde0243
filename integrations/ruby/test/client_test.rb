# frozen_string_literal: true

require_relative "helper"

class ClientTest < Minitest::Test
  def setup
    @relay = Relay.new
    @client = Raftcached::Client.new(Raftcached::Settings.new({ server: @relay.path, timeout: 1 }))
  end

  def teardown = @relay.close

  # memcached repeats the opaque token in its reply.
  def echo(number) = @client.call("md missing O#{number}").first.number("O")

  def echoes?(numbers) = numbers.all? { |number| echo(number) == number }

  def test_threads_get_their_own_replies
    threads = Array.new(8) { |at| Thread.new { echoes?((at * 100)...((at * 100) + 30)) } }
    assert_equal [true] * 8, threads.map(&:value)
  end

  def test_a_forked_process_opens_its_own_connections
    echo(0)
    child = fork { exit!(echoes?(1000..1100)) }
    assert echoes?(1..100)
    assert_predicate Process.wait2(child).last, :success?
  end

  def test_an_interrupted_call_leaves_no_reply_for_the_next
    gate = Queue.new
    @relay.once(/O1/) { |run| gate.pop && run.call }
    caller = Thread.new { echo(1) }
    wait_until { gate.num_waiting == 1 }
    caller.kill.join
    @relay.once(/O2/) { |run| gate.push(true) && run.call }
    assert_equal 2, echo(2)
  end

  def test_an_outage_occupies_one_thread_and_ends_with_the_first_success
    3.times { @relay.once(/O1/) { sleep } }
    assert_match(/timed out/, assert_raises(Raftcached::Error) { echo(1) }.message)
    gate = Queue.new
    @relay.once(/O2/) { |run| gate.pop && run.call }
    probe = Thread.new { echo(2) }
    wait_until { gate.num_waiting == 1 }
    assert_match(/not tried/, assert_raises(Raftcached::Error) { echo(3) }.message)
    gate.push(true)
    assert_equal [2, 4], [probe.value, echo(4)]
  end

  def test_a_refused_password_is_an_error
    settings = Raftcached::Settings.new({ server: @relay.path, username: "a", password: "b" })
    @relay.once(/\Aset .* 3\r\na b\r\n/) { "CLIENT_ERROR authentication failure\r\n" }
    error = assert_raises(Raftcached::Error) { Raftcached::Client.new(settings).call("mn") }
    assert_match(/authentication failure/, error.message)
  end

  def test_damaged_replies_are_errors_and_never_a_miss
    random = Random.new(FUZZ_SEED)
    codes = Array.new(500) do
      bytes = "VA 5 c1 t-1 f0\r\nhello\r\n".b
      bytes[random.rand(bytes.size), random.rand(3)] = random.bytes(random.rand(3))
      parse(bytes)
    end
    assert_equal %i[error hit], codes.uniq.sort
  end

  private

  def parse(bytes)
    UNIXSocket.pair do |ours, theirs|
      theirs.write(bytes)
      theirs.close_write
      reply, = Raftcached::Connection.new(ours).exchange(["mg k"], Raftcached::Deadline.new(5))
      reply.is?("VA", "EN") && %w[c t f].each { |flag| reply.number(flag) } ? :hit : :miss
    end
  rescue Raftcached::Error
    :error
  end
end
