package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.zip.Deflater;
import java.util.zip.GZIPInputStream;
import java.util.zip.GZIPOutputStream;

/** The stored sessions of one application, by ID. */
final class SessionStore implements Closeable {
    /** MSM keeps the last access of a non-sticky session in a second item with this prefix. */
    private static final String VALIDITY = "validity:";
    /** An empty item with this prefix tells that a session has left its ID, and has not ended. */
    private static final String MOVED = "raftcached:moved:";
    private static final String LOCK = "raftcached:lock:";
    /** Ten of Tomcat's searches for ended sessions, at their default interval. */
    private static final long MOVED_TTL = 600;
    private static final int KEY_LEN_MAX = 250 - VALIDITY.length();
    private static final Pattern PRINTABLE = Pattern.compile("[!-~]+");
    /** The flag of a compressed value, as in spymemcached. */
    private static final int GZIP_FLAG = 2;
    private static final int INFLATED_LEN_MAX = 64 << 20;
    private static final int BUFFER_LEN = 8192;

    private final Client client;
    private final String prefix;

    SessionStore(Client client, String prefix) {
        this.client = client;
        this.prefix = prefix;
    }

    /** Tells whether an ID may enter a command. */
    boolean accepts(String id) {
        return id != null && !id.isEmpty() && prefix.length() + id.length() <= KEY_LEN_MAX
                && PRINTABLE.matcher(prefix + id).matches();
    }

    /** Returns null if there is no such session. */
    Found read(String id) throws UndecodableException {
        return parse(id, get(id, null));
    }

    /** See {@link Client#get}. */
    Client.Item get(String id, String knownCasUnique) {
        return client.get(key(id), knownCasUnique);
    }

    /** Returns null if the item is null, or no live session with this ID. */
    Found parse(String id, Client.Item item) throws UndecodableException {
        if (item == null) {
            return null;
        }
        Found found = new Found(item);
        // With an empty prefix, a cookie could spell the whole key of another application.
        return found.stored.id.equals(id) && !hasExpiredInMsm(found.stored) ? found : null;
    }

    /** Creates the item if the cas unique is null, and otherwise replaces that version. */
    Client.Written write(Snapshot snapshot, String replaced, boolean compresses) {
        Client.Item item = item(snapshot.value, snapshot.casUnique, snapshot.ttl, compresses);
        return client.write(key(snapshot.id), item, replaced);
    }

    /**
     * Gives an item its full TTL. It is rewritten, because a touch could shorten a timeout that was
     * raised meanwhile, and because MSM judges idleness by the time in the value. Returns {@link
     * Client.Written#casUnique}.
     */
    String refresh(Found found) {
        long nowMs = System.currentTimeMillis();
        Client.Item item = item(StoredSession.withAccess(found.value, nowMs),
                found.stored.casUnique(nowMs), Expiry.ttl(found.stored.timeout),
                (found.item.flags & GZIP_FLAG) != 0);
        return client.tryWrite(key(found.stored.id), item, found.item.casUnique);
    }

    Client.Outcome delete(String id, String casUnique) {
        return client.delete(key(id), casUnique);
    }

    void markMoved(String id) {
        client.write(sideKey(MOVED, id), new Client.Item(new byte[0], null, MOVED_TTL, 0), null);
    }

    boolean hasMoved(String id) {
        return exists(sideKey(MOVED, id));
    }

    /** See {@link Client#tryLock}. */
    String lock(String id, int ttl) {
        return client.tryLock(sideKey(LOCK, id), ttl);
    }

    boolean isLocked(String id) {
        return exists(sideKey(LOCK, id));
    }

    void unlock(String id, String casUnique) {
        client.deleteWithoutWaiting(sideKey(LOCK, id), casUnique);
    }

    /** Returns a time for which no Tomcat has used a session, or 0 if that is unknown. */
    long leastIdleMs(String id) {
        try {
            Found found = read(id);
            if (found == null || found.stored.timeout <= 0) {
                return 0;
            }
            // A page that only reads stores its time only when the slack is used.
            long slackS = Expiry.ttl(found.stored.timeout) - found.stored.timeout + 1;
            long latestMs = found.stored.accessedMs + SECONDS.toMillis(slackS);
            return Math.max(0, System.currentTimeMillis() - latestMs);
        } catch (StoreException | UndecodableException error) {
            return 0;
        }
    }

    /** Returns the item that lists a user's sessions, or null. */
    Client.Item getList(String user) {
        return client.get(listKey(user), null);
    }

    /** Replaces the list that was read, which may be null. */
    Client.Outcome writeList(String user, byte[] value, long ttl, Client.Item read) {
        Client.Item list = new Client.Item(value, null, ttl, 0);
        return client.write(listKey(user), list, read == null ? null : read.casUnique).outcome;
    }

    Waiters waiters() {
        return client.waiters;
    }

    /** Returns those of the IDs that have no item. */
    Set<String> missing(Collection<String> ids) {
        Map<String, String> byKey = new HashMap<>();
        ids.forEach(id -> byKey.put(key(id), id));
        byKey.keySet().retainAll(client.missing(byKey.keySet()));
        return new HashSet<>(byKey.values());
    }

    @Override
    public void close() {
        client.close();
    }

    String key(String id) {
        if (!accepts(id)) {
            throw new StoreException("the session ID does not fit behind \"" + prefix
                    + "\": keep keyPrefix, ID and jvmRoute within " + KEY_LEN_MAX
                    + " ASCII characters without spaces");
        }
        return prefix + id;
    }

    /** Has the prefix, so that the nodes protect the list as they protect a session. */
    private String listKey(String user) {
        return key("user:" + Long.toHexString(ObjectCodec.digest(user.getBytes(UTF_8))));
    }

    private boolean exists(String key) {
        return client.missing(Collections.singleton(key)).isEmpty();
    }

    /** Returns a key that does not look like a session's, and does not reveal the ID. */
    private String sideKey(String kind, String id) {
        return kind + Long.toHexString(ObjectCodec.digest(key(id).getBytes(UTF_8)));
    }

    /** Non-sticky MSM keeps an item for twice the timeout, so its existence proves nothing. */
    private boolean hasExpiredInMsm(StoredSession stored) {
        long idle = MILLISECONDS.toSeconds(System.currentTimeMillis() - stored.accessedMs);
        return stored.isFromMsm() && stored.timeout > 0 && idle > Expiry.ttl(stored.timeout)
                && client.get(VALIDITY + key(stored.id), null) == null;
    }

    private static Client.Item item(byte[] value, String casUnique, long ttl, boolean compresses) {
        return new Client.Item(
                compresses ? deflate(value) : value, casUnique, ttl, compresses ? GZIP_FLAG : 0);
    }

    private static byte[] deflate(byte[] value) {
        // No Tomcat would read such a session again, so its user would be logged out.
        if (value.length > INFLATED_LEN_MAX) {
            throw new StoreException("a session of " + value.length + " bytes is too large to be"
                    + " compressed: keep it within " + INFLATED_LEN_MAX + " bytes");
        }
        ByteArrayOutputStream compressed = new ByteArrayOutputStream();
        try (OutputStream out = new FastGzipStream(compressed)) {
            out.write(value);
        } catch (IOException error) {
            throw new AssertionError("a stream in memory does not fail", error);
        }
        return compressed.toByteArray();
    }

    private static byte[] inflate(byte[] value) throws UndecodableException {
        try (InputStream in = new GZIPInputStream(new ByteArrayInputStream(value))) {
            ByteArrayOutputStream out = new ByteArrayOutputStream();
            byte[] buffer = new byte[BUFFER_LEN];
            for (int count = in.read(buffer); count >= 0; count = in.read(buffer)) {
                out.write(buffer, 0, count);
                if (out.size() > INFLATED_LEN_MAX) {
                    throw new IOException("the value exceeds " + INFLATED_LEN_MAX + " bytes");
                }
            }
            return out.toByteArray();
        } catch (IOException error) {
            throw new UndecodableException(error);
        }
    }

    private static final class FastGzipStream extends GZIPOutputStream {
        FastGzipStream(OutputStream out) throws IOException {
            super(out, BUFFER_LEN);
            def.setLevel(Deflater.BEST_SPEED);
        }
    }

    /** An item with its parsed value. */
    static final class Found {
        final Client.Item item;
        final byte[] value;
        final StoredSession stored;

        Found(Client.Item item) throws UndecodableException {
            this.item = item;
            value = (item.flags & GZIP_FLAG) == 0 ? item.value : inflate(item.value);
            stored = StoredSession.parse(value);
        }
    }
}
