package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.EOFException;
import java.io.IOException;
import java.net.ProtocolException;
import java.net.SocketAddress;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.util.ArrayDeque;
import java.util.Deque;

/**
 * A socket on which every wait ends at a deadline, given as {@link System#nanoTime}.
 *
 * <p>The channel is non-blocking, because blocking writes and Unix sockets have no timeout.
 */
final class Connection implements Closeable {
    private static final int BUFFER_LEN = 16 * 1024;
    private static final int LINE_LEN_MAX = 1024;

    /** Whether the server has raftcached's command {@code xs}. The client sets this once. */
    boolean hasXs;
    /** Whether one line, the reply to the last command, is still to be read. */
    boolean owesReply;

    private final ByteBuffer input = ByteBuffer.allocate(BUFFER_LEN);
    private final Selector selector;
    private SocketChannel channel;
    private long deadline;

    private Connection() throws IOException {
        selector = Selector.open();
        input.limit(0);
    }

    /** Connects to the first of the name's addresses that accepts in its share of the time. */
    static Connection open(Address address, long deadline) throws IOException {
        Deque<SocketAddress> targets = new ArrayDeque<>(address.resolve());
        while (true) {
            Connection connection = new Connection();
            try {
                long now = System.nanoTime();
                connection.setDeadline(now + (deadline - now) / targets.size());
                connection.connect(address, targets.remove());
                connection.setDeadline(deadline);
                return connection;
            } catch (IOException error) {
                connection.close();
                if (targets.isEmpty()) {
                    throw error;
                }
            }
        }
    }

    void setDeadline(long deadline) {
        this.deadline = deadline;
    }

    /** Tells whether the server has neither closed the connection nor sent unrequested bytes. */
    boolean isReusable() {
        try {
            if (owesReply) {
                owesReply = false;
                readLine();
            }
            return !input.hasRemaining() && receive() == 0;
        } catch (IOException error) {
            return false;
        }
    }

    /** Sends a command line, and the value unless that is null. */
    void write(String line, byte[] value) throws IOException {
        byte[] head = (line + "\r\n").getBytes(UTF_8);
        ByteBuffer output = ByteBuffer.wrap(head);
        if (value != null) {
            output = ByteBuffer.allocate(head.length + value.length + 2);
            output.put(head).put(value).put((byte) '\r').put((byte) '\n').flip();
        }
        while (output.hasRemaining()) {
            if (channel.write(output) == 0) {
                await(SelectionKey.OP_WRITE);
            }
        }
    }

    String readLine() throws IOException {
        StringBuilder line = new StringBuilder();
        while (line.length() < LINE_LEN_MAX) {
            fill();
            char next = (char) (input.get() & 0xff);
            if (next == '\n') {
                return line.toString().trim();
            }
            line.append(next);
        }
        throw new ProtocolException("a reply line exceeds " + LINE_LEN_MAX + " bytes");
    }

    byte[] readValue(int length) throws IOException {
        // The buffer grows with the bytes that arrive, so that a wrong length allocates nothing.
        ByteArrayOutputStream value = new ByteArrayOutputStream(Math.min(length, BUFFER_LEN));
        while (value.size() < length) {
            fill();
            int count = Math.min(input.remaining(), length - value.size());
            value.write(input.array(), input.position(), count);
            input.position(input.position() + count);
        }
        if (!readLine().isEmpty()) {
            throw new ProtocolException("a value exceeds its length of " + length + " bytes");
        }
        return value.toByteArray();
    }

    @Override
    public void close() {
        for (Closeable resource : new Closeable[] {selector, channel}) {
            try {
                if (resource != null) {
                    resource.close();
                }
            } catch (IOException ignored) {
                // The descriptor is released even then.
            }
        }
    }

    private void connect(Address address, SocketAddress target) throws IOException {
        channel = address.openChannel();
        channel.configureBlocking(false);
        channel.connect(target);
        while (!channel.finishConnect()) {
            await(SelectionKey.OP_CONNECT);
        }
    }

    private void fill() throws IOException {
        while (!input.hasRemaining()) {
            await(SelectionKey.OP_READ);
            if (receive() < 0) {
                throw new EOFException("the server closed the connection");
            }
        }
    }

    private int receive() throws IOException {
        input.clear();
        int count = channel.read(input);
        input.flip();
        return count;
    }

    private void await(int operation) throws IOException {
        long leftMs = NANOSECONDS.toMillis(deadline - System.nanoTime());
        if (leftMs <= 0) {
            throw new SocketTimeoutException("no reply within operationTimeout");
        }
        channel.register(selector, operation);
        selector.select(leftMs);
        selector.selectedKeys().clear();
    }
}
