package raftcached.tomcat;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProtocolFamily;
import java.net.SocketAddress;
import java.net.StandardProtocolFamily;
import java.net.StandardSocketOptions;
import java.net.UnknownHostException;
import java.nio.channels.SocketChannel;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The TCP address or Unix socket of an agent. */
final class Address {
    private static final Pattern TCP =
            Pattern.compile("([\\w.-]+|\\[[\\w:.%]+\\]):([1-9]\\d{0,4})");
    private static final int PORT_MAX = 65535;

    private final String text;
    private final SocketAddress unresolved;

    Address(String text) {
        this.text = text;
        Matcher tcp = TCP.matcher(text);
        if (text.startsWith("/")) {
            unresolved = unixSocket(text);
        } else if (tcp.matches() && Integer.parseInt(tcp.group(2)) <= PORT_MAX) {
            unresolved = InetSocketAddress.createUnresolved(
                    tcp.group(1), Integer.parseInt(tcp.group(2)));
        } else {
            throw new IllegalArgumentException("address \"" + text
                    + "\" is invalid: give one HOST:PORT, or the absolute path of a Unix socket");
        }
    }

    /** Looks the name up for each connection, because its addresses may change. */
    List<SocketAddress> resolve() throws UnknownHostException {
        if (!(unresolved instanceof InetSocketAddress)) {
            return Collections.singletonList(unresolved);
        }
        InetSocketAddress name = (InetSocketAddress) unresolved;
        List<SocketAddress> resolved = new ArrayList<>();
        for (InetAddress host : InetAddress.getAllByName(name.getHostString())) {
            resolved.add(new InetSocketAddress(host, name.getPort()));
        }
        return resolved;
    }

    SocketChannel openChannel() throws IOException {
        if (unresolved instanceof InetSocketAddress) {
            return SocketChannel.open().setOption(StandardSocketOptions.TCP_NODELAY, true);
        }
        try {
            return (SocketChannel) SocketChannel.class.getMethod("open", ProtocolFamily.class)
                    .invoke(null, StandardProtocolFamily.valueOf("UNIX"));
        } catch (ReflectiveOperationException error) {
            throw new IOException("cannot open a Unix socket", error);
        }
    }

    @Override
    public String toString() {
        return text;
    }

    private static SocketAddress unixSocket(String path) {
        try {
            return (SocketAddress) Class.forName("java.net.UnixDomainSocketAddress")
                    .getMethod("of", String.class).invoke(null, path);
        } catch (ReflectiveOperationException error) {
            throw new IllegalArgumentException(
                    "the Unix socket " + path + " needs Java 16 or later: give HOST:PORT", error);
        }
    }
}
