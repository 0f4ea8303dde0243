# frozen_string_literal: true

require "digest"
require_relative "merge"

module Raftcached
  # Ends an item that a page has read, for a logout or in favour of a new ID.
  #
  # If the item has vanished, a marker tells another page's rotation from a logout. The marker
  # holds the successor's key. Only a page that has read the old item asks for the marker, so the
  # old cookie alone gains nothing.
  class Rotation
    MARKER_SECONDS = 60
    CHAIN_LENGTH_MAX = 16

    def initialize(items, old)
      @items = items
      @old = old
      @moved = false
    end

    # Whether `move` has gone so far that only the new key is sure to work, even if it then failed.
    def moved? = @moved

    # Also ends the session under an ID that another page has given it meanwhile.
    def log_out
      key = @old.key
      CHAIN_LENGTH_MAX.times do
        break if @items.delete(key)
        break unless (key = @items.read_marker(marker(key)))
      end
    end

    # Stores the entries under a new key. Returns false if the session has ended meanwhile.
    def move(key, entries, lifetime)
      @items.create(key, entries, lifetime)
      last = retire(key, entries)
      return join_twin(key, entries) unless last

      removed = removed_by(last, entries)
      removed.empty? || @items.until_unchanged(@items.read(key)) do |current|
        @items.replace(current, entries.except(*removed), lifetime)
      end
    end

    private

    # Deletes the old item and returns its last state, or nil if it had already ended. The read
    # comes first, so that a session that has ended gets no marker.
    def retire(key, entries)
      last = nil
      deleted = @items.until_unchanged(@items.read(@old.key)) do |current|
        # The new item must not serve while it has an entry that a logout may have removed.
        @moved = removed_by(last = current, entries).empty?
        @items.retire(current, marker(@old.key), key, MARKER_SECONDS) || (@moved = false)
      end
      last if deleted
    end

    def removed_by(current, entries) = Merge.new(@old, entries, current).removed & entries.keys

    # The second request of a double click arrives at the same entries as the first, and may go on.
    # With other entries, a page could undo a logout.
    def join_twin(key, entries)
      twin = successor(key)
      return true if twin && outline(twin.entries) == outline(entries)

      @items.delete(key)
      raise Error, "another page has changed the ID of the session meanwhile" if twin

      false
    end

    def successor(own_key)
      key = @old.key
      CHAIN_LENGTH_MAX.times do
        key = @items.read_marker(marker(key))
        break if key.nil? || key == own_key

        item = @items.read(key)
        return item if item
      end
      nil
    end

    def outline(entries) = Merge.essentials(entries).keys.sort

    def marker(key) = "raftcached:moved:#{Digest::SHA256.hexdigest(key)}"
  end
end
