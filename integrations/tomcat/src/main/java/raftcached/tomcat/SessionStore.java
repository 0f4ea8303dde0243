package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.zip.GZIPInputStream;

/** The stored sessions of one application, by ID. */
final class SessionStore implements Closeable {
    /** MSM keeps the last access of a non-sticky session in a second item with this prefix. */
    private static final String VALIDITY = "validity:";
    private static final int KEY_LEN_MAX = 250 - VALIDITY.length();
    private static final Pattern PRINTABLE = Pattern.compile("[!-~]+");
    /** spymemcached sets this flag on the values that it has compressed. */
    private static final int GZIP_FLAG = 2;
    private static final int INFLATED_LEN_MAX = 64 << 20;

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
        Client.Item item = client.get(key(id));
        if (item == null) {
            return null;
        }
        Found found = new Found(item);
        // With an empty prefix, a cookie could spell the whole key of another application.
        return found.stored.id.equals(id) && !hasExpiredInMsm(found.stored) ? found : null;
    }

    /** Creates the item if the cas unique is null, and otherwise replaces that version. */
    Client.Outcome write(String id, byte[] value, long ttl, String casUnique) {
        long exptime = Expiry.exptime(ttl, System.currentTimeMillis());
        return casUnique == null
                ? client.add(key(id), exptime, value)
                : client.cas(key(id), exptime, value, casUnique);
    }

    /**
     * Gives an item its full TTL. It is rewritten, because a touch could shorten a timeout that was
     * raised meanwhile, and because MSM judges idleness by the time in the value.
     */
    void refresh(Found found) {
        long nowMs = System.currentTimeMillis();
        client.tryCas(key(found.stored.id), Expiry.exptime(Expiry.ttl(found.stored.timeout), nowMs),
                StoredSession.withAccess(found.value, nowMs), found.item.casUnique);
    }

    Client.Outcome delete(String id, String casUnique) {
        return client.delete(key(id), casUnique);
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

    /** Non-sticky MSM keeps an item for twice the timeout, so its existence proves nothing. */
    private boolean hasExpiredInMsm(StoredSession stored) {
        long idle = MILLISECONDS.toSeconds(System.currentTimeMillis() - stored.accessedMs);
        return stored.isFromMsm() && stored.timeout > 0 && idle > Expiry.ttl(stored.timeout)
                && client.get(VALIDITY + key(stored.id)) == null;
    }

    private static byte[] inflate(byte[] value) throws UndecodableException {
        try (InputStream in = new GZIPInputStream(new ByteArrayInputStream(value))) {
            ByteArrayOutputStream out = new ByteArrayOutputStream();
            byte[] buffer = new byte[8192];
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
