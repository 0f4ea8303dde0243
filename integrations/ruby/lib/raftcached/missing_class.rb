# frozen_string_literal: true

module Raftcached
  # Stands in for a class that a deployment has removed, because Marshal would otherwise fail the
  # whole session for one entry.
  class MissingClass
    # Marshal writes a short name as a colon, its length plus 5, and its bytes.
    LENGTH_OFFSET = 5
    SYMBOL = Marshal.dump(name.to_sym).byteslice(2..).freeze

    class << self
      # Returns the hash that the block loads from the bytes, less the entries that need a missing
      # class.
      def skip(original)
        bytes = original
        begin
          entries = yield bytes
        rescue StandardError => e
          # Rails 6.1 raises an error of its own in place of Marshal's.
          missing = "#{e.message} #{e.cause}".b[%r{undefined class/module (\S+)}, 1]
          raise unless missing && (bytes = substitute(bytes, missing))

          retry
        end
        bytes.equal?(original) ? entries : entries.reject { |_, value| stands_in?(value) }
      end

      def _load(_bytes) = new

      private

      # The error names only the module if that is missing too. A struct has an object's layout.
      def substitute(bytes, missing)
        length = Regexp.escape([missing.size + LENGTH_OFFSET].pack("C"))
        length = "[\x06-\x7f]" if missing.end_with?("::")
        return unless (at = bytes.index(/[oSuU]:#{length}#{Regexp.escape(missing)}/n))

        rest = at + 3 + bytes.getbyte(at + 2) - LENGTH_OFFSET
        "#{bytes[...at]}#{bytes[at].tr("S", "o")}#{SYMBOL}#{bytes[rest..]}".b
      end

      def stands_in?(value) = Marshal.dump(value).include?(name)
    end

    def marshal_load(_data) = nil
  end
end
