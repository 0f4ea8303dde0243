package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.Closeable;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.Deque;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A thread-safe memcached client that throws {@link StoreException} for every error. */
final class Client implements Closeable {
    private static final int CONNECTIONS_MAX = 64;
    private static final long RETRY_PAUSE_MS = 50;
    private static final Pattern HIT =
            Pattern.compile("VA (\\d{1,9}) c(\\d{1,20}) t(-1|\\d{1,10}) f(\\d{1,10})");

    private final Address address;
    private final String credentials;
    private final long timeoutNs;
    private final Semaphore permits = new Semaphore(CONNECTIONS_MAX, true);
    private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
    private volatile boolean isClosed;

    /** The credentials are a user and a password with a space between them, or null. */
    Client(Address address, String credentials, int timeoutMs) {
        this.address = address;
        this.credentials = credentials;
        this.timeoutNs = MILLISECONDS.toNanos(timeoutMs);
    }

    /** Returns the item, or null if the server says that there is none. */
    Item get(String key) {
        return call(encode("mg " + key + " v c t f", null), false, (connection, isRepeated) -> {
            String line = connection.readLine();
            if (line.equals("EN")) {
                return null;
            }
            Matcher hit = HIT.matcher(line);
            if (!hit.matches()) {
                throw refusal(line);
            }
            return new Item(connection.readValue(Integer.parseInt(hit.group(1))), hit.group(2),
                    Long.parseLong(hit.group(3)), Long.parseLong(hit.group(4)));
        });
    }

    /** Returns the keys without an item, in one round trip that does not count as their use. */
    Set<String> missing(Collection<String> keys) {
        String lines = "mg " + String.join(" u\r\nmg ", keys) + " u";
        return call(encode(lines, null), false, (connection, isRepeated) -> {
            Set<String> missing = new HashSet<>();
            for (String key : keys) {
                String line = connection.readLine();
                if (line.equals("EN")) {
                    missing.add(key);
                } else if (!line.equals("HD")) {
                    throw refusal(line);
                }
            }
            return missing;
        });
    }

    Outcome add(String key, long exptime, byte[] value) {
        String line = "add " + key + " 0 " + exptime + " " + value.length;
        return call(encode(line, value), true, this::readOutcome);
    }

    /** Uses the classic command, because an oversized {@code ms} would delete the item. */
    Outcome cas(String key, long exptime, byte[] value, String casUnique) {
        return call(encodeCas(key, exptime, value, casUnique), true, this::readOutcome);
    }

    /** Like {@link #cas}, but gives up at the server's first error, and ignores a conflict. */
    void tryCas(String key, long exptime, byte[] value, String casUnique) {
        call(encodeCas(key, exptime, value, casUnique), false, (connection, isRepeated) -> {
            String line = connection.readLine();
            if (!line.matches("STORED|EXISTS|NOT_FOUND")) {
                throw refusal(line);
            }
            return null;
        });
    }

    /** Deletes the item if it has this cas unique, or in any case if that is null. */
    Outcome delete(String key, String casUnique) {
        String line = "md " + key + (casUnique == null ? "" : " C" + casUnique);
        return call(encode(line, null), true, this::readOutcome);
    }

    @Override
    public void close() {
        isClosed = true;
        closeIdle();
    }

    private Outcome readOutcome(Connection connection, boolean isRepeated) throws IOException {
        String line = connection.readLine();
        switch (line) {
            case "STORED":
            case "HD":
                return Outcome.DONE;
            case "NOT_STORED":
            case "EXISTS":
            case "EX":
                return isRepeated ? Outcome.EXISTS_ON_REPEAT : Outcome.EXISTS;
            case "NOT_FOUND":
            case "NF":
                return isRepeated ? Outcome.MISSING_ON_REPEAT : Outcome.MISSING;
            default:
                boolean isFinal = line.contains("too large") || line.contains("out of memory");
                if (line.startsWith("SERVER_ERROR") && !isFinal) {
                    throw new IOException(line);
                }
                throw refusal(line);
        }
    }

    /** Reconnects until the timeout, which begins anew when a write's outcome becomes unknown. */
    private <T> T call(byte[] request, boolean isWrite, Reader<T> reader) {
        long deadline = System.nanoTime() + timeoutNs;
        boolean isRepeated = false;
        while (true) {
            acquirePermit(deadline);
            Connection connection = null;
            try {
                connection = borrow(deadline);
                connection.write(request);
                T reply = reader.read(connection, isRepeated);
                idle.push(connection);
                connection = null;
                return reply;
            } catch (IOException error) {
                // A host that has vanished leaves the other connections open but dead.
                closeIdle();
                if (isWrite && connection != null && !isRepeated) {
                    isRepeated = true;
                    deadline = System.nanoTime() + timeoutNs;
                }
                if (NANOSECONDS.toMillis(deadline - System.nanoTime()) <= 2 * RETRY_PAUSE_MS) {
                    throw new StoreException("raftcached at " + address + " is unavailable", error);
                }
            } finally {
                if (connection != null) {
                    connection.close();
                }
                if (isClosed) {
                    closeIdle();
                }
                permits.release();
            }
            LockSupport.parkNanos(MILLISECONDS.toNanos(RETRY_PAUSE_MS));
        }
    }

    private void acquirePermit(long deadline) {
        try {
            if (!permits.tryAcquire(deadline - System.nanoTime(), NANOSECONDS)) {
                throw new StoreException(
                        "all " + CONNECTIONS_MAX + " connections to " + address + " are busy");
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new StoreException("no connection to " + address, error);
        }
    }

    private Connection borrow(long deadline) throws IOException {
        for (Connection used = idle.poll(); used != null; used = idle.poll()) {
            if (used.isReusable()) {
                used.setDeadline(deadline);
                return used;
            }
            used.close();
        }
        Connection connection = Connection.open(address, deadline);
        try {
            if (credentials != null) {
                logIn(connection);
            }
            return connection;
        } catch (IOException | StoreException error) {
            connection.close();
            throw error;
        }
    }

    private void logIn(Connection connection) throws IOException {
        byte[] value = credentials.getBytes(UTF_8);
        // A server without passwords takes this for an item, which must therefore expire at once.
        connection.write(encode("set raftcached:login 0 -1 " + value.length, value));
        String line = connection.readLine();
        if (!line.equals("STORED")) {
            throw refusal(line);
        }
    }

    private StoreException refusal(String line) {
        String advice = "";
        if (line.contains("authenticat")) {
            advice = ": check the manager's username and password";
        } else if (line.contains("too large")) {
            advice = ": keep less in the session, or raise -I";
        }
        return new StoreException("raftcached at " + address + " replied \""
                + line.replaceAll("[^ -~]", "?") + "\"" + advice);
    }

    private void closeIdle() {
        for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
            connection.close();
        }
    }

    private static byte[] encodeCas(String key, long exptime, byte[] value, String casUnique) {
        return encode("cas " + key + " 0 " + exptime + " " + value.length + " " + casUnique, value);
    }

    private static byte[] encode(String line, byte[] value) {
        byte[] head = (line + "\r\n").getBytes(UTF_8);
        if (value == null) {
            return head;
        }
        return ByteBuffer.allocate(head.length + value.length + 2)
                .put(head).put(value).put((byte) '\r').put((byte) '\n').array();
    }

    /** The reply to a write. On a repeat, the first attempt may itself have caused the refusal. */
    enum Outcome { DONE, EXISTS, EXISTS_ON_REPEAT, MISSING, MISSING_ON_REPEAT }

    /** The reply to a read. */
    static final class Item {
        final byte[] value;
        final String casUnique;
        /** The remaining seconds, or -1 if the item never expires. */
        final long ttl;
        final long flags;

        Item(byte[] value, String casUnique, long ttl, long flags) {
            this.value = value;
            this.casUnique = casUnique;
            this.ttl = ttl;
            this.flags = flags;
        }
    }

    private interface Reader<T> {
        T read(Connection connection, boolean isRepeated) throws IOException;
    }
}
