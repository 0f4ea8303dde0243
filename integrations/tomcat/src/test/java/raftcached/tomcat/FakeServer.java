package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.BufferedInputStream;
import java.io.Closeable;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/** The memcached commands that the manager sends, without a clock, and with scripted replies. */
final class FakeServer implements Closeable {
    final Map<String, Client.Item> items = new ConcurrentHashMap<>();
    /** The replies, by verb, that are sent instead of running the command. */
    final Map<String, String> replies = new ConcurrentHashMap<>();
    /** The verbs of the commands, without the {@code xn} that opens a connection. */
    final List<String> verbs = Collections.synchronizedList(new ArrayList<>());
    final AtomicInteger connections = new AtomicInteger();
    /** The bytes of all replies. */
    final AtomicInteger sentLen = new AtomicInteger();
    /** Runs in place of the next delete, and returns the reply. */
    volatile Supplier<String> onNextDelete;
    volatile int valueLenMax = Integer.MAX_VALUE;
    /** Like memcached 1.6.18, the server then has no {@code xs}, and never omits a value. */
    volatile boolean isMemcached;

    private final ServerSocket listener;
    private long casUnique;

    FakeServer() {
        try {
            listener = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        new Thread(this::serve).start();
    }

    String address() {
        return "localhost:" + listener.getLocalPort();
    }

    synchronized void put(String key, byte[] value, long ttl) {
        items.put(key, new Client.Item(value, Long.toString(++casUnique), ttl == 0 ? -1 : ttl, 0));
    }

    /** Forgets the items, and counts cas uniques from the beginning, as a new cluster does. */
    synchronized void restart() {
        items.clear();
        casUnique = 0;
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }

    private void serve() {
        try (Socket socket = listener.accept()) {
            connections.incrementAndGet();
            new Thread(this::serve).start();
            DataInputStream in =
                    new DataInputStream(new BufferedInputStream(socket.getInputStream()));
            while (true) {
                String[] words = readLine(in).split(" ");
                byte[] value = null;
                if (words[0].matches("xs|set|add|cas")) {
                    value = new byte[Integer.parseInt(words[words[0].equals("xs") ? 2 : 4])];
                    in.readFully(value);
                    readLine(in);
                }
                if (!words[0].equals("xn")) {
                    verbs.add(words[0]);
                }
                String reply = replies.get(words[0]);
                reply = reply == null ? run(words, value) + "\r\n" : reply;
                sentLen.addAndGet(reply.length());
                socket.getOutputStream().write(reply.getBytes(ISO_8859_1));
            }
        } catch (IOException closed) {
            // The client or the test has ended.
        }
    }

    private synchronized String run(String[] words, byte[] value) {
        if (words[0].startsWith("x") && isMemcached) {
            return "ERROR";
        }
        if (words[0].equals("xn")) {
            return "MN";
        }
        Client.Item item = items.get(words[1]);
        String compared = words[0].equals("cas") ? words[5] : flag(words, "C");
        boolean matches = item != null && item.casUnique.equals(compared);
        if (words[0].equals("mg")) {
            if (item == null || words[2].equals("u")) {
                return item == null ? "EN" : "HD";
            }
            String flags = " c" + item.casUnique + " t" + item.ttl + " f" + item.flags;
            return matches && !isMemcached ? "HD" + flags : "VA " + item.value.length + flags
                    + "\r\n" + new String(item.value, ISO_8859_1);
        }
        if (words[0].equals("md")) {
            Supplier<String> script = onNextDelete;
            onNextDelete = null;
            if (script != null) {
                return script.get();
            }
            if (item != null && compared != null && !matches) {
                return "EX";
            }
            return items.remove(words[1]) == null ? "NF" : "HD";
        }
        boolean isMeta = words[0].equals("xs");
        if (value.length > valueLenMax) {
            return "SERVER_ERROR object too large for cache";
        }
        if (compared == null && item != null) {
            return isMeta ? "NS c0" : "NOT_STORED";
        }
        if (compared != null && item == null) {
            return isMeta ? "NF c0" : "NOT_FOUND";
        }
        if (compared != null && !matches) {
            return isMeta ? "EX c0" : "EXISTS";
        }
        String chosen = flag(words, "E") == null ? Long.toString(++casUnique) : flag(words, "E");
        long ttl = Long.parseLong(isMeta ? flag(words, "T") : words[3]);
        long flags = Long.parseLong(isMeta ? flag(words, "F") : words[2]);
        items.put(words[1], new Client.Item(value, chosen, ttl == 0 ? -1 : ttl, flags));
        return isMeta ? "HD c" + chosen : "STORED";
    }

    private static String flag(String[] words, String letter) {
        return Arrays.stream(words).skip(2).filter(word -> word.startsWith(letter))
                .map(word -> word.substring(1)).findFirst().orElse(null);
    }

    private static String readLine(DataInputStream in) throws IOException {
        StringBuilder line = new StringBuilder();
        for (byte next = in.readByte(); next != '\n'; next = in.readByte()) {
            line.append((char) next);
        }
        return line.toString().trim();
    }
}
