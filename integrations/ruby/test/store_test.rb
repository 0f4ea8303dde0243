# frozen_string_literal: true

require "json"
require "rack/mock"
require_relative "helper"

# Both middlewares pass these tests. A page inside another page's block overlaps that page.
module StoreTests
  Page = Struct.new(:status, :cookie, :header, :seen)

  def setup
    @relay = Relay.new
    configure
    @cookie = page(nil) { |session| session.update("user" => "ann", "size" => 8) }.cookie
  end

  def teardown = @relay.close

  def configure(**options)
    application = ->(env) { env["test.page"].call(env) }
    options = { key: "id", server: @relay.path, expire_after: 7200, **options }
    @app = middleware(application, options)
  end

  def page(cookie = @cookie, status: 200, body: [])
    seen = nil
    env = Rack::MockRequest.env_for("/", cookie ? { "HTTP_COOKIE" => "id=#{cookie}" } : {})
    env["test.page"] = lambda do |inner|
      seen = yield inner["rack.session"], inner["rack.session.options"]
      [status, {}, body]
    end
    code, headers, = @app.call(env)
    header = headers.find { |name, _| name.casecmp?("set-cookie") }&.last
    Page.new(code, header&.[](/\Aid=(\w+)/, 1), header, seen)
  end

  def stored(cookie = @cookie) = page(cookie) { |session| session.to_hash }.seen

  def key(cookie = @cookie) = "rack:session:2::#{Digest::SHA256.hexdigest(cookie)}"

  def ask(command)
    UNIXSocket.open(MEMCACHED) { |server| server.write("#{command}\r\n") && server.gets.chomp }
  end

  def plant(key, value, flags = 1) = ask("ms #{key} #{value.bytesize} F#{flags}\r\n#{value}")

  def commands
    @relay.commands.clear
    yield
    @relay.commands.map { |command| command.split.first }
  end

  def log_in(cookie = @cookie, entries = { "user" => "bob" })
    page(cookie) do |session, options|
      session.update(entries)
      options[:renew] = true
      yield if block_given?
    end
  end

  def log_out(cookie = @cookie) = page(cookie) { |session| session.destroy }

  # Runs the block during a page that sets these entries.
  def slow(entries)
    page do |session|
      session.update(entries)
      yield
    end
  end

  def change(entries) = slow(entries) { nil }

  def test_an_unchanged_page_reads_once_and_sends_no_cookie
    assert_equal(["mg"], commands { assert_nil change("user" => "ann").header })
  end

  def test_a_change_in_place_is_stored
    page { |session| session["user"] << "e" }
    assert_equal "anne", stored["user"]
  end

  def test_a_page_refreshes_the_item_and_the_cookie_once_the_slack_is_used
    ask("touch #{key} 7100")
    header = page { nil }.header
    assert_in_delta 7260, ask("mg #{key} t")[/\d+/].to_i, 5
    assert_in_delta Time.now + 7260, Time.parse(header[/expires=([^;]+)/, 1]), 5
  end

  def test_a_cookie_with_max_age_is_renewed_by_pages_that_only_read
    configure(expire_after: nil, max_age: 7200)
    ask("touch #{key} 7100")
    assert_match(/max-age=7260/, change({}).header)
    assert_in_delta 7260, ask("mg #{key} t")[/\d+/].to_i, 5
  end

  def test_a_session_about_to_expire_is_refreshed_before_the_page
    ask("touch #{key} 20")
    assert_operator slow({}) { ask("mg #{key} t")[/\d+/].to_i }.seen, :>, 7000
  end

  def test_a_page_can_shorten_the_lifetime
    page { |_, options| options[:expire_after] = 600 }
    assert_in_delta 630, ask("mg #{key} t")[/\d+/].to_i, 5
  end

  def test_a_failed_refresh_fails_no_page
    ask("touch #{key} 7100")
    @relay.once(/ T7260/) { "SERVER_ERROR no quorum\r\n" }
    assert_equal [200, nil], change({}).to_a.first(2)
  end

  def test_a_failed_read_gives_503_and_no_cookie
    @relay.once(/\Amg/) { "SERVER_ERROR no quorum\r\n" }
    assert_equal [503, nil], change("size" => 9).to_a.first(2)
    assert_equal 8, stored["size"]
  end

  def test_a_failed_read_fails_no_page_that_ignores_its_session
    @relay.once(/\Amg/) { "SERVER_ERROR no quorum\r\n" }
    assert_equal [200, nil], page { nil }.to_a.first(2)
  end

  def test_an_error_page_can_use_the_session_but_cannot_hide_the_failure
    [200, 500].each do |status|
      @relay.once(/\Amg/) { "SERVER_ERROR no quorum\r\n" }
      failed = page(status:) do |session|
        assert_raises(Raftcached::ReadError) { session["user"] }
        session["token"] = "t"
        session["user"]
      end
      assert_equal [503, nil, nil, nil], failed.to_a
    end
  end

  def test_a_failed_save_gives_500_and_closes_the_body
    @relay.once(/\Acas/) { "SERVER_ERROR no quorum\r\n" }
    body = StringIO.new
    assert_equal [500, nil], page(body:) { |session| session["size"] = 9 }.to_a.first(2)
    assert_predicate body, :closed?
  end

  def test_a_failed_logout_fails_its_page
    @relay.once(/\Amd/) { "SERVER_ERROR no quorum\r\n" }
    assert_equal [500, nil], log_out.to_a.first(2)
  end

  def test_a_failed_login_keeps_the_old_session
    @relay.once(/\Aadd/) { "SERVER_ERROR no quorum\r\n" }
    failed = page do |session|
      session.destroy
      session["user"] = "bob"
    end
    assert_equal [500, nil, "ann"], [failed.status, failed.cookie, stored["user"]]
  end

  def test_an_oversized_session_keeps_the_old_value
    assert_equal [500, "ann"], [change("text" => Random.bytes(2 << 20)).status, stored["user"]]
  end

  def test_a_lost_reply_is_resolved
    @relay.once(/\Acas/) { |run| run.call && nil }
    assert_equal [200, 9], [change("size" => 9).status, stored["size"]]
    @relay.once(/\Aadd/) { |run| run.call && "SERVER_ERROR timed out, outcome unknown\r\n" }
    @relay.once(/\Amd/) { |run| run.call && nil }
    assert_equal "bob", stored(log_in.cookie)["user"]
  end

  def test_a_repeated_write_does_not_undo_a_newer_change
    @relay.once(/\Acas/) { |run| run.call && change("size" => 10) && nil }
    assert_equal [500, 10], [change("size" => 9).status, stored["size"]]
  end

  def test_a_logout_is_final
    assert_equal [200, nil], slow("size" => 9) { log_out }.to_a.first(2)
    assert_equal "EN", ask("mg #{key}")
  end

  def test_a_logout_holds_if_its_page_raises_or_skips_the_save
    other = log_in(nil).cookie
    page(other) { |session, options| (options[:skip] = true) && session.destroy }
    assert_raises(NotImplementedError) do
      page { |session| session.destroy.then { raise NotImplementedError } }
    end
    assert_equal [{}, {}], [stored, stored(other)]
  end

  def test_a_logout_holds_after_the_headers_have_left
    page { |session| session }.seen.destroy
    assert_empty stored
  end

  def test_the_option_drop_ends_a_session_that_the_page_has_not_read
    page { |_, options| options[:drop] = true }
    assert_empty stored
  end

  def test_a_rotation_keeps_entries_that_the_page_has_not_read
    cookie = page { |_, options| options[:renew] = true }.cookie
    assert_equal ["ann", {}], [stored(cookie)["user"], stored]
  end

  def test_a_rotation_does_not_outlive_a_logout
    assert_equal [200, nil], log_in { log_out }.to_a.first(2)
  end

  def test_a_rotation_does_not_outlive_a_logout_under_a_newer_id
    assert_nil(log_in { log_out(log_in.cookie) }.cookie)
  end

  def test_a_rotation_does_not_restore_a_removed_entry
    cookie = log_in(@cookie, "size" => 9) { page { |session| session.delete("user") } }.cookie
    assert_equal({ "size" => 9 }, stored(cookie))
  end

  def test_a_logout_follows_rotations_that_have_overtaken_it
    newest = page { |session| session.destroy.then { log_in(log_in.cookie).cookie } }.seen
    assert_empty stored(newest)
  end

  def test_a_double_click_logs_in_but_another_rotation_fails
    cookie = log_in { log_in }.cookie
    assert_equal "bob", stored(cookie)["user"]
    assert_equal [500, nil], log_in(cookie, "admin" => 1) { log_in(cookie) }.to_a.first(2)
  end

  def test_a_page_with_the_id_before_a_login_sends_no_cookie
    assert_nil slow("size" => 9) { log_in }.cookie
    assert_nil change({}).cookie
  end

  def test_a_removed_entry_stays_removed
    slow("user" => "anne", "colour" => "red") { page { |session| session.clear } }
    assert_equal({ "colour" => "red" }, stored)
  end

  def test_independent_additions_and_flash_messages_are_kept
    slow("colour" => "red") { change("token" => "t") }
    slow("size" => 9) { change("flash" => "saved") }
    assert_equal ["red", "t", 9, "saved"], stored.values_at("colour", "token", "size", "flash")
  end

  def test_a_second_factor_never_meets_another_user
    slow("user" => "bob") { change("verified" => true) }
    assert_equal ["bob", nil], stored.values_at("user", "verified")
    slow("verified" => true) { change("user" => "eve") }
    assert_equal ["bob", true], stored.values_at("user", "verified")
  end

  def test_a_cookie_never_enters_a_command
    ["a" * 1000, "a%0D%0Aflush_all", "%FF%00", "", key.delete_prefix("rack:session:")].each do |bad|
      @relay.commands.clear
      assert_empty stored(bad)
      assert_empty @relay.commands.grep_v(/\Amg rack:session:2::\h{64} v c t f\z/)
    end
  end

  def test_a_plain_key_is_found_and_kept
    cookie = SecureRandom.hex(16)
    plant("rack:session:#{cookie}", Marshal.dump({ "user" => "bob" }))
    page(cookie) { |session| session["size"] = 9 }
    assert_equal({ "user" => "bob", "size" => 9 }, stored(cookie))
    assert_equal "EN", ask("mg #{key(cookie)}")
  end

  def test_an_unreadable_item_stays_and_its_user_gets_another_id
    plant(key, "junk")
    cookie = nil
    assert_output(nil, /unreadable/) { cookie = log_in.cookie }
    assert_equal ["bob", "HD s4"], [stored(cookie)["user"], ask("mg #{key} s")]
  end

  def test_a_refresh_removes_the_expiry_time_inside_a_value_of_the_cache
    configure(format: :cache_store)
    cache_key = key.sub("rack:session", "_session_id")
    entry = ActiveSupport::Cache::Entry.new({ "user" => "bob" }, expires_in: 100)
    plant(cache_key, Marshal.dump(entry), 0)
    assert_equal(%w[mg mg cas], commands { assert_equal "bob", stored["user"] })
    assert_equal(%w[mg], commands { stored })
  end

  def test_another_serializer_is_used
    configure(serializer: JSON)
    plant(key, '{"user":"bob"}')
    change("size" => 9)
    assert_equal "HD s#{'{"user":"bob","size":9}'.size}", ask("mg #{key} s")
  end

  def test_a_page_cannot_print_the_password
    configure(username: "shop", password: "hunter2")
    printed = page { |session, options| [session.to_hash, session, options, @app].inspect }.seen
    refute_includes printed, "hunter2"
  end
end

class RackTest < Minitest::Test
  include StoreTests

  def middleware(app, options) = Rack::Session::Raftcached.new(app, options)
end

class RailsTest < Minitest::Test
  include StoreTests

  def middleware(app, options)
    store = ActionDispatch::Session::RaftcachedStore.new(app, { same_site: :lax, **options })
    cookies = ActionDispatch::Cookies.new(store)
    lambda do |env|
      cookies.call(env.merge!("action_dispatch.cookies_same_site_protection" => proc { :lax }))
    rescue Raftcached::Error => e
      [ActionDispatch::ExceptionWrapper.status_code_for_exception(e.class.name), {}, []]
    end
  end
end
