package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.Closeable;
import java.io.IOException;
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
            Pattern.compile("(?:HD|VA (\\d{1,9})) c(\\d{1,20}) t(-1|\\d{1,10}) f(\\d{1,10})");

    final Waiters waiters = new Waiters();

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

    /**
     * Returns the item, or null if the server says that there is none. The server may omit the
     * value if the item has this cas unique, which may be null.
     */
    Item get(String key, String knownCasUnique) {
        String request = "mg " + key + " v c t f" + flag("C", knownCasUnique);
        return call(false, (connection, isRepeated) -> {
            connection.write(request, null);
            String line = connection.readLine();
            if (line.equals("EN")) {
                return null;
            }
            Matcher hit = HIT.matcher(line);
            if (!hit.matches() || hit.group(1) == null && !hit.group(2).equals(knownCasUnique)) {
                throw refusal(line);
            }
            byte[] value = hit.group(1) == null
                    ? null : connection.readValue(Integer.parseInt(hit.group(1)));
            return new Item(value, hit.group(2), Long.parseLong(hit.group(3)),
                    Long.parseLong(hit.group(4)));
        });
    }

    /** Returns the keys without an item, in one round trip that does not count as their use. */
    Set<String> missing(Collection<String> keys) {
        String lines = "mg " + String.join(" u\r\nmg ", keys) + " u";
        return call(false, (connection, isRepeated) -> {
            connection.write(lines, null);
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

    /**
     * Replaces the version with this cas unique, or creates the item if that is null. The item gets
     * its own cas unique if it has one, and if the server allows that.
     */
    Written write(String key, Item item, String replaced) {
        return call(true, (connection, isRepeated) -> {
            String line = sendWrite(connection, key, item, replaced);
            return new Written(outcome(line, isRepeated), confirmed(line, item));
        });
    }

    /**
     * Like {@link #write}, but gives up at the server's first error, and ignores a conflict.
     * Returns {@link Written#casUnique}.
     */
    String tryWrite(String key, Item item, String replaced) {
        return call(false, (connection, isRepeated) -> {
            String line = sendWrite(connection, key, item, replaced);
            if (line.startsWith("SERVER_ERROR")) {
                throw refusal(line);
            }
            return outcome(line, isRepeated) == Outcome.DONE ? confirmed(line, item) : null;
        });
    }

    /** Deletes the item if it has this cas unique, or in any case if that is null. */
    Outcome delete(String key, String casUnique) {
        return call(true, (connection, isRepeated) -> {
            connection.write("md " + key + flag("C", casUnique), null);
            return outcome(connection.readLine(), isRepeated);
        });
    }

    /** Creates an empty item, and returns its cas unique, or null if there is one already. */
    String tryLock(String key, int ttl) {
        return call(false, (connection, isRepeated) -> {
            connection.write("ms " + key + " 0 ME c T" + ttl, new byte[0]);
            String line = connection.readLine();
            if (!line.matches("HD c\\d{1,20}|NS.*")) {
                throw refusal(line);
            }
            return line.startsWith("HD") ? line.substring("HD c".length()) : null;
        });
    }

    /** Sends a delete, whose reply is read and ignored when the connection is used again. */
    void deleteWithoutWaiting(String key, String casUnique) {
        call(false, (connection, isRepeated) -> {
            connection.write("md " + key + flag("C", casUnique), null);
            connection.owesReply = true;
            return null;
        });
    }

    @Override
    public void close() {
        isClosed = true;
        closeIdle();
    }

    /** Returns the reply. Neither {@code ms} nor {@code set} will do: if oversized, they delete. */
    private static String sendWrite(Connection connection, String key, Item item, String replaced)
            throws IOException {
        long exptime = Expiry.exptime(item.ttl, System.currentTimeMillis());
        if (connection.hasXs) {
            // The T of xs is never a date.
            connection.write("xs " + key + " " + item.value.length + " c F" + item.flags
                    + " T" + (exptime == 0 ? 0 : item.ttl) + flag("E", item.casUnique)
                    + (replaced == null ? " ME" : flag("C", replaced)), item.value);
        } else {
            connection.write((replaced == null ? "add " : "cas ") + key + " " + item.flags + " "
                    + exptime + " " + item.value.length + flag("", replaced), item.value);
        }
        return connection.readLine();
    }

    private static String confirmed(String reply, Item item) {
        return reply.equals("HD c" + item.casUnique) ? item.casUnique : null;
    }

    private static String flag(String letter, String argument) {
        return argument == null ? "" : " " + letter + argument;
    }

    private Outcome outcome(String line, boolean isRepeated) throws IOException {
        switch (line.split(" ", 2)[0]) {
            case "STORED":
            case "HD":
                return Outcome.DONE;
            case "NOT_STORED":
            case "NS":
            case "EXISTS":
            case "EX":
                return isRepeated ? Outcome.EXISTS_ON_REPEAT : Outcome.EXISTS;
            case "NOT_FOUND":
            case "NF":
                return isRepeated ? Outcome.MISSING_ON_REPEAT : Outcome.MISSING;
            default:
                if (line.startsWith("SERVER_ERROR object too large")) {
                    return Outcome.TOO_LARGE;
                }
                if (line.startsWith("SERVER_ERROR") && !line.contains("out of memory")) {
                    throw line.contains("outcome unknown")
                            ? new IOException(line) : new NotRunException(line);
                }
                throw refusal(line);
        }
    }

    private <T> T call(boolean isWrite, Command<T> command) {
        waiters.enter();
        try {
            return repeat(isWrite, command);
        } finally {
            waiters.leave();
        }
    }

    /** Reconnects until the timeout, which begins anew when a write that was sent first fails. */
    private <T> T repeat(boolean isWrite, Command<T> command) {
        long began = System.nanoTime();
        long deadline = began + timeoutNs;
        boolean wasSent = false;
        boolean isRepeated = false;
        while (true) {
            acquirePermit(deadline);
            Connection connection = null;
            try {
                connection = borrow(deadline);
                T reply = command.run(connection, isRepeated);
                if (connection.owesReply) {
                    idle.addLast(connection);
                } else {
                    idle.addFirst(connection);
                    waiters.noteSuccess();
                }
                connection = null;
                return reply;
            } catch (StoreException error) {
                waiters.noteFailure(began);
                throw error;
            } catch (IOException error) {
                waiters.noteFailure(began);
                // A host that has vanished leaves the other connections open but dead.
                closeIdle();
                if (isWrite && connection != null) {
                    deadline = wasSent ? deadline : System.nanoTime() + timeoutNs;
                    wasSent = true;
                    isRepeated |= !(error instanceof NotRunException);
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
            used.setDeadline(deadline);
            if (used.isReusable()) {
                return used;
            }
            used.close();
        }
        Connection connection = Connection.open(address, deadline);
        try {
            if (credentials != null) {
                logIn(connection);
            }
            connection.hasXs = hasXs(connection);
            return connection;
        } catch (IOException | StoreException error) {
            connection.close();
            throw error;
        }
    }

    private void logIn(Connection connection) throws IOException {
        byte[] value = credentials.getBytes(UTF_8);
        // A server without passwords takes this for an item, which must therefore expire at once.
        connection.write("set raftcached:login 0 -1 " + value.length, value);
        String line = connection.readLine();
        if (!line.equals("STORED")) {
            throw refusal(line);
        }
    }

    /** Asks first, because memcached would run the value of an unknown command as commands. */
    private boolean hasXs(Connection connection) throws IOException {
        connection.write("xn", null);
        String line = connection.readLine();
        if (!line.equals("MN") && !line.equals("ERROR")) {
            throw refusal(line);
        }
        return line.equals("MN");
    }

    private StoreException refusal(String line) {
        String advice =
                line.contains("authenticat") ? ": check the manager's username and password" : "";
        return new StoreException("raftcached at " + address + " replied \""
                + line.replaceAll("[^ -~]", "?") + "\"" + advice);
    }

    private void closeIdle() {
        for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
            connection.close();
        }
    }

    /** The fate of a write. On a repeat, the first attempt may itself have caused the refusal. */
    enum Outcome { DONE, EXISTS, EXISTS_ON_REPEAT, MISSING, MISSING_ON_REPEAT, TOO_LARGE }

    /** The reply to a write. */
    static final class Written {
        final Outcome outcome;
        /** The cas unique that the write has chosen, or null unless its reply confirms that. */
        final String casUnique;

        Written(Outcome outcome, String casUnique) {
            this.outcome = outcome;
            this.casUnique = casUnique;
        }
    }

    /** An item as it is read or written. */
    static final class Item {
        /** Null if the server has omitted it. */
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

    /** The server has refused a write, which may succeed later. */
    private static final class NotRunException extends IOException {
        private static final long serialVersionUID = 1L;

        NotRunException(String reply) {
            super(reply);
        }
    }

    private interface Command<T> {
        T run(Connection connection, boolean isRepeated) throws IOException;
    }
}
