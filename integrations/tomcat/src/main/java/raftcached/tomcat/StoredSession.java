package raftcached.tomcat;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.StreamCorruptedException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;

/**
 * The bytes of a session: layout 2 of memcached-session-manager (MSM), and a trailer that MSM
 * ignores. Numbers are big-endian, times are Unix milliseconds, and texts have a 2-byte length.
 *
 * <pre>
 * header      2  layout, 2            2  length of the header
 *             8  creation time        8  last access
 *             4  timeout in seconds   2  "01": not new, valid
 *             8  this access          8  time of the write
 *          text  ID                   2  index in AUTH_TYPES
 *           2+n  principal, for MSM   4  zero: MSM's saved request and saved principal
 * attributes  n  one object stream, see ObjectCodec
 * trailer     8  revision          text  version of the application
 *           4+n  object stream with the container's parts
 *             4  count of stamps, each a text and 8 bytes
 *                any number of carried streams, which the manager of 0.5.0 ignores:
 *           4+n    object stream
 *             4    count of the attributes to take from it, each a text
 *             4  offset of the trailer
 *             8  "rcsess01"
 * </pre>
 */
final class StoredSession {
    private static final short LAYOUT = 2;
    private static final long MAGIC = 0x7263736573733031L;
    private static final int FOOTER_LEN = 12;
    private static final int HEADER_FIXED_LEN = 52;
    /** A bit that the cas uniques which a server counts up do not reach. */
    private static final long CHOSEN_BIT = 1L << 62;
    private static final int[] ACCESS_OFFSETS = {12, 26, 34};
    private static final List<String> AUTH_TYPES =
            Arrays.asList(null, "BASIC", "CLIENT_CERT", "DIGEST", "FORM");

    String id;
    long createdMs;
    long accessedMs;
    int timeout;
    String authType;
    byte[] principal = {};
    byte[] attributes;
    /** Identifies the save. Unlike the cas unique, it outlasts a refresh. */
    long revision;
    /** Null if MSM wrote the value, as is {@link #containerParts}. */
    String version;
    byte[] containerParts;
    /** The digest that each part had on the Tomcat that last changed it. */
    Map<String, Long> stamps = new HashMap<>();
    /** Earlier streams, each with the attributes in it that a writer could not read. */
    Map<byte[], List<String>> carried = new IdentityHashMap<>();

    static StoredSession parse(byte[] value) throws UndecodableException {
        try {
            StoredSession stored = new StoredSession();
            int start = stored.parseHeader(slice(value, 0, value.length));
            int end = value.length;
            ByteBuffer buffer = ByteBuffer.wrap(value);
            if (buffer.getLong(end - Long.BYTES) == MAGIC) {
                end = buffer.getInt(end - FOOTER_LEN);
                stored.parseTrailer(slice(value, end, value.length - FOOTER_LEN));
            } else {
                stored.revision = ObjectCodec.digest(withAccess(value, 0));
            }
            stored.attributes = readBytes(slice(value, start, end), end - start);
            return stored;
        } catch (IOException error) {
            throw new UndecodableException(error);
        }
    }

    /** Copies a valid value, with another time of access. */
    static byte[] withAccess(byte[] value, long accessedMs) {
        ByteBuffer copy = ByteBuffer.wrap(value.clone());
        for (int offset : ACCESS_OFFSETS) {
            copy.putLong(offset, accessedMs);
        }
        return copy.array();
    }

    boolean isFromMsm() {
        return version == null;
    }

    /**
     * Returns the cas unique that a write chooses for this value, or null if MSM wrote the value.
     *
     * <p>A server's own cas uniques begin again in a new cluster, so that an equal one does not
     * prove an equal value. This one does, because it has 62 random bits of the revision.
     */
    String casUnique() {
        return casUnique(accessedMs);
    }

    /** Returns the cas unique that the value has after {@link #withAccess}. */
    String casUnique(long atMs) {
        return isFromMsm() ? null : Long.toString(CHOSEN_BIT | (revision + atMs) & CHOSEN_BIT - 1);
    }

    byte[] encode() throws IOException {
        int headerLen = HEADER_FIXED_LEN + id.length() + principal.length;
        if (headerLen > Short.MAX_VALUE) {
            throw new IOException("a principal of " + principal.length
                    + " bytes exceeds the 32 KiB of memcached-session-manager's header");
        }
        ByteArrayOutputStream value = new ByteArrayOutputStream();
        DataOutputStream out = new DataOutputStream(value);
        out.writeShort(LAYOUT);
        out.writeShort(headerLen);
        out.writeLong(createdMs);
        out.writeLong(accessedMs);
        out.writeInt(timeout);
        out.writeBytes("01");
        out.writeLong(accessedMs);
        out.writeLong(accessedMs);
        out.writeUTF(id);
        out.writeShort(Math.max(0, AUTH_TYPES.indexOf(authType)));
        out.writeShort(principal.length);
        out.write(principal);
        out.writeInt(0);
        out.write(attributes);

        out.writeLong(revision);
        out.writeUTF(version);
        out.writeInt(containerParts.length);
        out.write(containerParts);
        out.writeInt(stamps.size());
        for (Map.Entry<String, Long> stamp : stamps.entrySet()) {
            out.writeUTF(stamp.getKey());
            out.writeLong(stamp.getValue());
        }
        for (Map.Entry<byte[], List<String>> stream : carried.entrySet()) {
            out.writeInt(stream.getKey().length);
            out.write(stream.getKey());
            out.writeInt(stream.getValue().size());
            for (String name : stream.getValue()) {
                out.writeUTF(name);
            }
        }
        out.writeInt(headerLen + attributes.length);
        out.writeLong(MAGIC);
        return value.toByteArray();
    }

    private int parseHeader(DataInputStream in) throws IOException {
        require(in.readShort() == LAYOUT, "the value has an unknown layout");
        int headerLen = in.readUnsignedShort();
        createdMs = in.readLong();
        in.readLong();
        timeout = in.readInt();
        in.readByte();
        require(in.readByte() == '1', "the session is marked as invalid");
        accessedMs = in.readLong();
        in.readLong();
        id = in.readUTF();
        int authIndex = in.readUnsignedShort();
        require(authIndex < AUTH_TYPES.size(), "the authentication type is unknown");
        authType = AUTH_TYPES.get(authIndex);
        principal = readBytes(in, in.readUnsignedShort());
        return headerLen;
    }

    private void parseTrailer(DataInputStream in) throws IOException {
        revision = in.readLong();
        version = in.readUTF();
        containerParts = readBytes(in, in.readInt());
        for (int left = in.readInt(); left > 0; left--) {
            stamps.put(in.readUTF(), in.readLong());
        }
        while (in.available() > 0) {
            List<String> names = new ArrayList<>();
            carried.put(readBytes(in, in.readInt()), names);
            for (int left = in.readInt(); left > 0; left--) {
                names.add(in.readUTF());
            }
        }
    }

    private static DataInputStream slice(byte[] value, int start, int end) throws IOException {
        require(0 <= start && start <= end, "an offset is outside the value");
        return new DataInputStream(new ByteArrayInputStream(value, start, end - start));
    }

    private static byte[] readBytes(DataInputStream in, int length) throws IOException {
        require(0 <= length && length <= in.available(), "a length exceeds the value");
        byte[] bytes = new byte[length];
        in.readFully(bytes);
        return bytes;
    }

    private static void require(boolean holds, String otherwise) throws IOException {
        if (!holds) {
            throw new StreamCorruptedException(otherwise);
        }
    }
}
