# frozen_string_literal: true

require_relative "client"
require_relative "item"

module Raftcached
  # The commands for sessions. Only `EN` is a miss, and no write can recreate a deleted item.
  class Items
    # Each conflict means that another page of the same user has saved.
    CONFLICTS_MAX = 100

    def initialize(settings)
      @client = Client.new(settings)
      @codec = settings.codec
    end

    def read(key)
      reply = fetch(key)
      Item.new(key, reply, @codec) if reply
    end

    def create(key, entries, lifetime)
      write(key, entries, lifetime, nil) or raise Error, "the new session was not stored"
    end

    # Returns false if the item has changed or ended.
    def replace(item, entries, lifetime) = write(item.key, entries, lifetime, item.cas_unique)

    # Returns whether the item was refreshed.
    def refresh(item, lifetime)
      return call("mg #{item.key} T#{lifetime.exptime}").is?("HD", "EN") if @codec.touchable?

      # The page may have changed `item.entries`.
      current = read(item.key)
      !current.nil? && replace(current, current.entries, lifetime)
    end

    # Returns whether the item was certainly there.
    def delete(key) = call("md #{key}").is?("HD", "NF")

    # Leaves a marker, unless there is one, and deletes the item if it is unchanged.
    def retire(item, marker, value, seconds)
      _, reply = @client.call("add #{marker} 0 #{seconds} #{value.bytesize}\r\n#{value}",
                              "md #{item.key} C#{item.cas_unique}")
      reply.is?("HD", "NF", "EX") || (reply.repeated && reply.code == "NF")
    end

    def read_marker(marker) = fetch(marker)&.value&.slice(/\A[!-~]{1,250}\z/)

    # Yields the item's latest state until the block's conditional write succeeds. Returns false if
    # the item has ended.
    def until_unchanged(item)
      CONFLICTS_MAX.times do
        return false unless item
        return true if yield item

        item = read(item.key)
      end
      raise Error, "too many pages change the session at the same time"
    end

    private

    def call(command) = @client.call(command).first

    def fetch(key)
      reply = call("mg #{key} v c t f")
      reply if reply.is?("VA", "EN")
    end

    # An oversized `ms` would delete the item, which `add` and `cas` keep.
    def write(key, entries, lifetime, cas_unique)
      value, flags = @codec.dump(entries)
      item = "#{key} #{flags} #{lifetime.exptime} #{value.bytesize}"
      reply = call("#{cas_unique ? "cas #{item} #{cas_unique}" : "add #{item}"}\r\n#{value}")
      return true if reply.is?("STORED", "NOT_STORED", "EXISTS", "NOT_FOUND")
      return false unless reply.repeated && (current = fetch(key))

      # If the first attempt was stored, another one would undo the newer change.
      current.value == value or raise Error, "a reply was lost, and the session has changed again"
    end
  end
end
