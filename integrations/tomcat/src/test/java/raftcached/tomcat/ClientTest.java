package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.Arrays;
import java.util.Random;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class ClientTest {
    private final FakeServer server = new FakeServer();
    private final Client client = new Client(new Address(server.address()), null, 30_000);

    @AfterEach
    void close() throws IOException {
        client.close();
        server.close();
    }

    @Test
    void onlyEnIsAMissAndOtherRepliesCloseTheConnection() {
        String[] lines = {"", "END", "HD", "ERROR", "SERVER_ERROR no quorum", "VA -1 c1 t1 f0",
            "VA 99999999999 c1 t1 f0", "VA 1", "HD c1 t1 f0", "-ERR unknown command"};
        for (String line : lines) {
            server.replies.put("mg", line + "\r\n");
            assertThrows(StoreException.class, () -> client.get("key", null), line);
        }
        server.replies.clear();
        assertNull(client.get("key", null));
        assertNull(client.get("key", null));
        assertEquals(lines.length + 1, server.connections.get());
    }

    @Test
    void anIncompleteReplyEndsAtTheTimeout() {
        try (Client hasty = new Client(new Address(server.address()), null, 100)) {
            for (String reply : new String[] {"", "EN", "VA 999999999 c1 t1 f0\r\nx"}) {
                server.replies.put("mg", reply);
                assertThrows(StoreException.class, () -> hasty.get("key", null), reply);
            }
        }
    }

    @Test
    void aSurplusReplyIsNotTakenForTheNext() {
        server.replies.put("md", "HD\r\nEN\r\n");
        server.put("key", new byte[1], 0);
        client.delete("other", null);
        assertNotNull(client.get("key", null));
    }

    @Test
    void aValueMayExceedTheSocketBuffers() {
        byte[] value = new byte[8 << 20];
        new Random(0).nextBytes(value);
        Client.Item item = new Client.Item(value, null, Expiry.NEVER, 0);
        assertEquals(Client.Outcome.DONE, client.write("key", item, null).outcome);
        assertArrayEquals(value, client.get("key", null).value);
    }

    @Test
    void aWrongPasswordIsTriedOnceAndNotLogged() {
        server.replies.put("set", "CLIENT_ERROR authentication failure\r\n");
        try (Client guest = new Client(new Address(server.address()), "ada secret", 30_000)) {
            String message =
                    assertThrows(StoreException.class, () -> guest.get("k", null)).getMessage();
            assertTrue(message.contains("password") && !message.contains("secret"), message);
        }
        assertEquals(Arrays.asList("set"), server.verbs);
    }
}
