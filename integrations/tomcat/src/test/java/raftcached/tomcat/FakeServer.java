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
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** The memcached commands that the manager sends, without a clock, and with scripted replies. */
final class FakeServer implements Closeable {
    final Map<String, Client.Item> items = new ConcurrentHashMap<>();
    /** The replies, by verb, that are sent instead of running the command. */
    final Map<String, String> replies = new ConcurrentHashMap<>();
    final List<String> verbs = Collections.synchronizedList(new ArrayList<>());
    final AtomicInteger connections = new AtomicInteger();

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
                if (!words[0].startsWith("m")) {
                    value = new byte[Integer.parseInt(words[4])];
                    in.readFully(value);
                    readLine(in);
                }
                verbs.add(words[0]);
                String reply = replies.get(words[0]);
                reply = reply == null ? run(words, value) + "\r\n" : reply;
                socket.getOutputStream().write(reply.getBytes(ISO_8859_1));
            }
        } catch (IOException closed) {
            // The client or the test has ended.
        }
    }

    private synchronized String run(String[] words, byte[] value) {
        Client.Item item = items.get(words[1]);
        if (words[0].equals("mg")) {
            if (item == null || words[2].equals("u")) {
                return item == null ? "EN" : "HD";
            }
            return "VA " + item.value.length + " c" + item.casUnique + " t" + item.ttl + " f0\r\n"
                    + new String(item.value, ISO_8859_1);
        }
        if (words[0].equals("md")) {
            if (item != null && words.length > 2 && !words[2].equals("C" + item.casUnique)) {
                return "EX";
            }
            return items.remove(words[1]) == null ? "NF" : "HD";
        }
        if (words[0].equals("add") && item != null) {
            return "NOT_STORED";
        }
        if (words[0].equals("cas") && (item == null || !item.casUnique.equals(words[5]))) {
            return item == null ? "NOT_FOUND" : "EXISTS";
        }
        put(words[1], value, Long.parseLong(words[3]));
        return "STORED";
    }

    private static String readLine(DataInputStream in) throws IOException {
        StringBuilder line = new StringBuilder();
        for (byte next = in.readByte(); next != '\n'; next = in.readByte()) {
            line.append((char) next);
        }
        return line.toString().trim();
    }
}
