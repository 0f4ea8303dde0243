# frozen_string_literal: true

module Raftcached
  # What a page stores if another page has saved the same session meanwhile.
  #
  # The page's own entries win, as with the stock stores, because a mix could combine one page's
  # change of user with another page's passed second factor. There are three exceptions:
  #
  # 1. An entry that the other page has removed stays removed, because that may be a logout.
  # 2. If both pages have only added entries, under different names, all are kept.
  # 3. Each incidental entry follows the page that has changed it.
  class Merge
    # Rails keeps these entries for guests too, and no other entry depends on them.
    INCIDENTAL = %w[flash _csrf_token].freeze

    def self.essentials(entries) = entries.except(*INCIDENTAL)

    # `base` is the item that the page has read, and `current` is the item in the store.
    def initialize(base, ours, current)
      @base = base
      @ours = ours
      @current = current
    end

    def entries
      return @ours if @current.equal?(@base)

      theirs = @current.entries
      our_changes = @base.changes(@ours)
      adopted = removed | (INCIDENTAL - our_changes)
      adopted |= independent_additions(our_changes - INCIDENTAL, @base.changes(theirs) - INCIDENTAL)
      @ours.except(*adopted).merge(theirs.slice(*adopted))
    end

    # The names of the entries that the other page has removed.
    def removed = @base.names - @current.names - INCIDENTAL

    private

    def independent_additions(ours, theirs)
      ours.intersect?(theirs) || @base.names.intersect?(ours + theirs) ? [] : theirs
    end
  end
end
