# frozen_string_literal: true

require_relative "merge"
require_relative "rotation"

module Raftcached
  # One request's view of its session.
  class Visit
    # A session with less time left is refreshed before the page, which it might not outlast.
    PAGE_SECONDS = 60

    # The error of the read, after which the session appears empty and is never saved.
    attr_reader :failure

    # The error of a rotation that may have deleted the old item. The page must fail, but it must
    # also send the new cookie, which an exception would prevent.
    attr_reader :late_failure

    # The block generates an ID.
    def initialize(items, settings, &generate_id)
      @items = items
      @settings = settings
      @generate_id = generate_id
      @id = @item = @predecessor = @failure = @late_failure = nil
      @had_cookie = @confirmed = @closed = false
    end

    # Whether the save has found the session in the store, or has created it.
    def confirmed? = @confirmed

    # Returns the session's ID and entries. Rails asks again after `reset_session`.
    def load(id, lifetime)
      read(id, lifetime) if id && !@id
      [@id ||= @generate_id.call, @item&.entries || {}]
    end

    # Returns the ID of a new, empty session. The old item remains until the new one is stored.
    def restart
      @predecessor ||= @item
      @item = nil
      close if @closed
      @id = @generate_id.call
    end

    def save(entries, lifetime)
      old = @predecessor
      @predecessor = nil
      @confirmed =
        if @item
          @item.holds?(entries) ? refresh(lifetime) : update(entries, lifetime)
        elsif old && Merge.essentials(entries).any?
          move(Rotation.new(@items, old), entries, lifetime)
        else
          Rotation.new(@items, old).log_out if old
          create(entries, lifetime)
        end
    end

    # Completes a logout that no save has followed, as on a page that raises an exception.
    def close
      old = @predecessor
      @predecessor = nil
      @closed = true
      Rotation.new(@items, old).log_out if old
    end

    private

    def read(id, lifetime)
      @had_cookie = true
      @item = @settings.keys(id).lazy.filter_map { |key| @items.read(key) }.first
      @id = id if @item
      refresh(lifetime) if @item&.expires_within?([PAGE_SECONDS, lifetime.seconds / 2].min)
    rescue Undecodable => e
      warn "raftcached: a user gets a new session, because the old one is unreadable: #{e.message}"
    rescue Error => e
      @id = @generate_id.call
      raise @failure = ReadError.new(e.message)
    end

    # A page that was sent before a login has the old cookie, and must not replace the new one.
    def create(entries, lifetime)
      return false if entries.empty? && @had_cookie

      @items.create(new_key, entries, lifetime)
      true
    end

    def move(rotation, entries, lifetime)
      rotation.move(new_key, entries, lifetime)
    rescue Error => e
      raise unless rotation.moved?

      @late_failure = e
      true
    end

    def update(entries, lifetime)
      @items.until_unchanged(@item) do |current|
        @items.replace(current, Merge.new(@item, entries, current).entries, lifetime)
      end
    end

    def refresh(lifetime)
      lifetime.stale?(@item.expiry) && @items.refresh(@item, lifetime)
    rescue Error
      false
    end

    def new_key = @settings.keys(@id).first
  end
end
