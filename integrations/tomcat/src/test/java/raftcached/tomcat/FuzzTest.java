package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.security.Principal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.zip.GZIPOutputStream;
import org.apache.catalina.authenticator.SavedRequest;
import org.apache.catalina.realm.GenericPrincipal;
import org.junit.jupiter.api.Test;

/** Mutates stored values: ours, those of memcached-session-manager, and compressed ones. */
class FuzzTest {
    private static final int[] EDGES = {0, 1, -1, 0x7fff, 0xffff, 0x7fffffff, 0x80000000};

    private final ObjectCodec codec = new ObjectCodec(null);

    @Test
    void aValueIsDecodedOrRefused() throws IOException {
        List<Client.Item> corpus = corpus();
        Seeds.check(10_000, random -> {
            Client.Item item = corpus.get(random.nextInt(corpus.size()));
            byte[] value = item.value.clone();
            for (int left = random.nextInt(3); left >= 0 && value.length > 4; left--) {
                value = mutate(value, random);
            }
            SessionStore.Found found;
            try {
                found = new SessionStore.Found(new Client.Item(value, "1", 1, item.flags));
                codec.decode(found.stored);
            } catch (UndecodableException refused) {
                return;
            }
            StoredSession refreshed = StoredSession.parse(StoredSession.withAccess(found.value, 7));
            assertEquals(7, refreshed.accessedMs);
            assertEquals(found.stored.revision, refreshed.revision);
            assertArrayEquals(found.stored.attributes, refreshed.attributes);
        });
    }

    @Test
    void theCorpusIsDecodable() throws IOException, UndecodableException {
        for (Client.Item item : corpus()) {
            Map<String, Object> parts = codec.decode(new SessionStore.Found(item).stored);
            assertEquals(Arrays.asList("tea", 2L), parts.get("cart"));
            assertSame(parts.get("cart"), parts.get("order"));
            assertEquals("ada", ((Principal) parts.get(Parts.PRINCIPAL)).getName());
            assertEquals("FORM", parts.get(Parts.AUTH_TYPE));
        }
    }

    private List<Client.Item> corpus() throws IOException {
        Map<String, Object> parts = new TreeMap<>();
        parts.put("cart", new ArrayList<Object>(Arrays.asList("tea", 2L)));
        parts.put("order", parts.get("cart"));
        parts.put(Parts.TIMEOUT, 1800);
        parts.put(Parts.AUTH_TYPE, "FORM");
        parts.put(Parts.PRINCIPAL, new GenericPrincipal("ada", null, Arrays.asList("member")));
        parts.put(Parts.SAVED_REQUEST, new SavedRequest());
        StoredSession stored = new StoredSession();
        stored.id = "0123456789ABCDEF";
        stored.version = "2";
        stored.stamps.put("cart", 1L);
        codec.encode(parts, true, stored, null);
        byte[] ours = stored.encode();
        byte[] msm = Arrays.copyOf(ours, ByteBuffer.wrap(ours).getInt(ours.length - 12));
        ByteArrayOutputStream compressed = new ByteArrayOutputStream();
        try (OutputStream out = new GZIPOutputStream(compressed)) {
            out.write(msm);
        }
        return Arrays.asList(new Client.Item(ours, "1", 1, 0), new Client.Item(msm, "1", 1, 0),
                new Client.Item(compressed.toByteArray(), "1", 1, 2));
    }

    private static byte[] mutate(byte[] value, Random random) {
        // Most lengths and offsets are near the ends.
        int last = value.length - 4;
        int distance = random.nextInt(random.nextBoolean() ? last : Math.min(last, 70));
        int at = random.nextBoolean() ? distance : last - distance;
        switch (random.nextInt(4)) {
            case 0:
                return Arrays.copyOf(value, at);
            case 1:
                return ByteBuffer.wrap(value).putInt(at, EDGES[random.nextInt(EDGES.length)])
                        .array();
            case 2:
                int from = random.nextInt(last);
                System.arraycopy(value, from, value, at,
                        random.nextInt(value.length - Math.max(from, at)));
                return value;
            default:
                value[at] ^= (byte) (1 << random.nextInt(8));
                return value;
        }
    }
}
