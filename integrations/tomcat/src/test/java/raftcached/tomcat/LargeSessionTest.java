package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.OutputStream;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.zip.GZIPOutputStream;
import org.junit.jupiter.api.Test;

/** Counts the bytes that pages fetch, their serializations, and their writes. */
class LargeSessionTest extends TwoManagers {
    private static final int LARGE_LEN = 431_000;
    private static final int INFLATED_LEN_MAX = 64 << 20;

    @Test
    void aCurrentCopyIsNotFetched() {
        String id = create(one, "large", new byte[LARGE_LEN]);
        assertFetches(false, one, id, "after its creation");
        assertFetches(true, other, id, "without a copy");
        assertFetches(false, other, id, "after a load");
        open(other, id).set("a", 1).end();
        assertFetches(false, other, id, "after a save");
        assertFetches(true, one, id, "after another Tomcat's save");
        assertFetches(false, one, id, "after a merge");
        age(id);
        assertFetches(true, one, id, "for a refresh");
        assertEquals(1860, item(id).ttl);
        assertFetches(false, one, id, "after a refresh");
        Page login = open(one, id);
        String newId = one.rotateSessionId(login.session);
        login.end();
        assertFetches(false, one, newId, "after a rotation");
    }

    @Test
    void aSecondSaveOfAPageReadsNothing() {
        Page page = open(one, create(one, "a", 1)).set("a", 2);
        server.verbs.clear();
        page.session.synchronizer().save(0, false);
        page.set("a", 3).end();
        assertEquals(Arrays.asList("xs", "xs"), server.verbs);
    }

    /** Two values get the first cas unique of a cluster, as from an import or an older manager. */
    @Test
    void aCasUniqueThatANewClusterRepeatsHidesNoChange() {
        String id = create(one, "a", 1);
        byte[] first = item(id).value;
        open(one, id).set("a", 2).end();
        byte[] second = item(id).value;
        for (byte[] value : Arrays.asList(first, second)) {
            server.restart();
            server.put(PREFIX + id, value, 1860);
            assertEquals(value == first ? 1 : 2, read(other, id, "a"));
        }
    }

    @Test
    void aRestoredItemReplacesANewerCopy() {
        String id = create(one, "a", 1);
        Client.Item backup = item(id);
        open(one, id).set("a", 2).end();
        server.restart();
        server.items.put(PREFIX + id, backup);
        open(other, id).set("a", 3).end();
        assertEquals(3, read(one, id, "a"));
    }

    @Test
    void memcachedGetsClassicWrites() {
        server.isMemcached = true;
        server.valueLenMax = 10_000;
        String id = create(one, "a", 1);
        open(other, id).set("a", 2).set("large", new byte[LARGE_LEN]).end();
        assertEquals(2, read(one, id, "a"));
        assertEquals(Arrays.asList("add", "mg", "cas", "cas", "mg"), server.verbs);
    }

    @Test
    void aSmallChangeTakesTwoSerializationsUnlessThePageHasCompany() {
        Counted view = new Counted();
        Counted cart = new Counted();
        view.content.put("shared", new ArrayList<>(Arrays.asList("cart", 3, Boolean.TRUE)));
        cart.content.putAll(view.content);
        String id = create(one, "view", view);
        open(one, id).set("cart", cart).end();
        Runnable inPlace = () -> {
            Page page = open(one, id);
            ((Counted) page.session.getAttribute("view")).content.put(view.content.size(), "x");
            page.end();
        };
        assertSerializations(1, 0, view, cart, () -> read(one, id, "view"));
        assertSerializations(2, 2, view, cart, () -> open(one, id).set("a", "cart").end());
        assertSerializations(2, 2, view, cart, inPlace);
        assertSerializations(3, 3, view, cart, () -> {
            Page page = open(one, id).set("a", 2);
            CompletableFuture.runAsync(() -> page.session.getAttribute("a")).join();
            page.end();
        });
        // Beside another page, fetched attributes are checked once more as the page leaves.
        open(one, id);
        assertSerializations(4, 3, view, cart, inPlace);
        assertSame(((Counted) read(other, id, "view")).content.get("shared"),
                ((Counted) read(other, id, "cart")).content.get("shared"));
    }

    /** During the first serializations, the map loses its last entry, as by another thread. */
    @Test
    void aTornStreamIsNotStoredAlsoIfThePageIsAlone() {
        // The serializations that tear: that of the digest, that of the value, or both.
        for (String torn : Arrays.asList("1", "2", "12")) {
            Counted first = new Counted();
            Map<Integer, Object> map = new HashMap<>();
            map.put(1, first);
            map.put(2, "old");
            map.put(3, "last");
            first.action = () -> map.keySet().removeIf(
                    key -> key > 2 && torn.contains(String.valueOf(first.count)));
            Map<Integer, Object> outer = new HashMap<>();
            outer.put(0, map);
            // Between the two tears, the map gets back to its size with other entries.
            Counted refill = new Counted();
            refill.action = () -> {
                if (torn.equals("12") && refill.count == 1) {
                    map.put(2, "new");
                    map.put(4, "last");
                }
            };
            outer.put(1, refill);
            Map<?, ?> loaded = (Map<?, ?>) read(other, create(one, "maps", outer), "maps");
            assertEquals(map.keySet(), ((Map<?, ?>) loaded.get(0)).keySet(), torn);
        }
    }

    @Test
    void aTornStreamIsNotStoredIfTheEntryIsBackBeforeTheCheck() {
        Counted first = new Counted();
        Counted after = new Counted();
        Map<Integer, Object> map = new HashMap<>();
        map.put(1, first);
        map.put(2, "last");
        first.action = () -> map.keySet().removeIf(key -> key == 2 && first.count == 2);
        after.action = () -> map.put(2, "last");
        String id = create(one, "a", Arrays.asList(map, after));
        assertEquals(2, ((Map<?, ?>) ((List<?>) read(other, id, "a")).get(0)).size());
    }

    @Test
    void onlyARefusedSessionIsCompressed() {
        server.valueLenMax = LARGE_LEN;
        String id = create(one, "a", 1);
        // The length of an attribute, the count of writes, and the item's flags.
        int[][] pages = {{400_000, 1, 0}, {500_000, 2, 2}, {600_000, 1, 2}, {400_000, 1, 0}};
        for (int[] page : pages) {
            Page running = open(one, id).set("large", new byte[page[0]]);
            server.verbs.clear();
            running.end();
            assertEquals(page[1], server.verbs.size());
            assertEquals(page[2], item(id).flags);
            assertEquals(page[0], ((byte[]) read(other, id, "large")).length);
        }
    }

    @Test
    void aCompressedSessionIsCreatedRotatedAndRefreshed() {
        server.valueLenMax = 10_000;
        Page login = open(other, create(one, "large", new byte[LARGE_LEN]));
        String id = other.rotateSessionId(login.session);
        login.end();
        age(id);
        assertEquals(LARGE_LEN, ((byte[]) read(one, id, "large")).length);
        assertEquals(1860, item(id).ttl);
    }

    @Test
    void aSessionThatCannotBeStoredOrInflatedFailsItsPageAndKeepsTheItem() {
        server.valueLenMax = 500_000;
        byte[] noise = new byte[600_000];
        new Random(0).nextBytes(noise);
        String id = create(one, "a", 1);
        Client.Item stored = item(id);
        for (byte[] value : Arrays.asList(noise, new byte[INFLATED_LEN_MAX])) {
            Page page = open(one, id).set("a", value);
            String message = assertThrows(StoreException.class, page::end).getMessage();
            assertTrue(message.contains("too large"), message);
            assertSame(stored, item(id));
            assertEquals(1, read(one, id, "a"));
        }
    }

    @Test
    void inflationIsBounded() throws IOException {
        ByteArrayOutputStream compressed = new ByteArrayOutputStream();
        try (OutputStream out = new GZIPOutputStream(compressed)) {
            out.write(new byte[INFLATED_LEN_MAX + 1]);
        }
        Client.Item item = new Client.Item(compressed.toByteArray(), "1", 1, 2);
        String message = assertThrows(UndecodableException.class,
                () -> new SessionStore.Found(item)).getMessage();
        assertTrue(message.contains("exceeds " + INFLATED_LEN_MAX), message);
    }

    private Client.Item item(String id) {
        return server.items.get(PREFIX + id);
    }

    /** Uses up the slack of an item's TTL. */
    private void age(String id) {
        Client.Item item = item(id);
        server.items.put(PREFIX + id, new Client.Item(item.value, item.casUnique, 5, item.flags));
    }

    private void assertFetches(boolean wanted, SessionManager manager, String id, String when) {
        server.sentLen.set(0);
        assertEquals(LARGE_LEN, ((byte[]) read(manager, id, "large")).length);
        int fetchedLen = server.sentLen.get();
        assertTrue(wanted ? fetchedLen > LARGE_LEN : fetchedLen < 100, when + ": " + fetchedLen);
    }

    private static void assertSerializations(int ofView, int ofCart, Counted view, Counted cart,
            Runnable page) {
        view.count = 0;
        cart.count = 0;
        page.run();
        List<Integer> counts = Arrays.asList(view.count, cart.count);
        assertEquals(Arrays.asList(ofView, ofCart), counts);
    }

    private static final class Counted implements Serializable {
        private static final long serialVersionUID = 1L;
        final HashMap<Object, Object> content = new HashMap<>();
        transient int count;
        transient Runnable action;

        private void writeObject(ObjectOutputStream out) throws IOException {
            count++;
            if (action != null) {
                action.run();
            }
            out.defaultWriteObject();
        }
    }
}
