package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.ConcurrentModificationException;
import java.util.function.Consumer;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.realm.GenericPrincipal;
import org.apache.tomcat.util.IntrospectionUtils;
import org.junit.jupiter.api.Test;

class SessionManagerTest extends TwoManagers {
    @Test
    void aReaderRefreshesOnlyOnceTheSlackIsUsed() {
        String id = create(one, "a", new ArrayList<>());
        Object live = read(one, id, "a");
        for (long[] ttls : new long[][] {{1830, 1830}, {1800, 1860}}) {
            server.put(PREFIX + id, server.items.get(PREFIX + id).value, ttls[0]);
            read(other, id, "a");
            assertEquals(ttls[1], server.items.get(PREFIX + id).ttl);
        }
        assertSame(live, read(one, id, "a"));
    }

    @Test
    void aFailedRefreshFailsNoPage() {
        String id = create(one, "a", 1);
        server.put(PREFIX + id, server.items.get(PREFIX + id).value, 5);
        server.replies.put("xs", "SERVER_ERROR no quorum\r\n");
        server.verbs.clear();
        assertEquals(1, read(one, id, "a"));
        assertEquals(Arrays.asList("mg", "xs"), server.verbs);
    }

    @Test
    void aPrincipalIsStoredWithoutItsPassword() {
        Page page = new Page(one.createSession(null));
        page.session.setPrincipal(new GenericPrincipal("ada", "secret", Arrays.asList("member")));
        page.end();
        String id = page.session.getId();
        assertFalse(new String(server.items.get(PREFIX + id).value, UTF_8).contains("secret"));
        assertTrue(((GenericPrincipal) other.findSession(id).getPrincipal()).hasRole("member"));
    }

    @Test
    void filtersKeepAttributesLocalAndRefuseClasses() throws LifecycleException {
        SessionManager strict = start(manager -> {
            manager.setSessionAttributeNameFilter("shared");
            manager.setSessionAttributeValueClassNameFilter("java\\.lang\\.String");
        });
        String id = create(strict, "private", "x");
        assertNull(read(one, id, "private"));
        open(one, id).set("shared", "y").end();
        assertEquals("xy", "" + read(strict, id, "private") + read(strict, id, "shared"));
        assertNull(read(strict, create(one, "shared", new ArrayList<>()), "shared"));
    }

    @Test
    void theSerialFilterOfTheJvmApplies() {
        assertNull(other.findSession(create(one, "a", new byte[1_000_001])));
    }

    @Test
    void serializationIsRepeatedAfterAConcurrentModification() {
        Faulty faulty = new Faulty(3, new ConcurrentModificationException());
        assertNotNull(read(other, create(one, "a", faulty), "a"));
    }

    @Test
    void anAttributeThatThrowsFailsOnlyItsOwnPage() {
        String id = create(one, "a", 1);
        Page page = open(one, id).set("b", new Faulty(100, new IllegalStateException()));
        assertThrows(StoreException.class, page::end);
        assertNull(read(one, id, "b"));
    }

    @Test
    void anAttributeThatIsNotSerializableFailsItsPageWithTheRemedy() {
        String id = create(one, "cart", new ArrayList<>(Arrays.asList("tea")));
        Page page = open(one, id);
        page.collection("cart").add(new Object());
        String message = assertThrows(StoreException.class, page::end).getMessage();
        assertTrue(message.matches(".*\"cart\".*java.lang.Object.*localAttributes"), message);
        assertEquals(Arrays.asList("tea"), read(one, id, "cart"));
    }

    @Test
    void aSessionIsIdleOnlyIfNoTomcatHasUsedIt() {
        String id = create(one, "a", 1);
        ClusterSession copy = (ClusterSession) one.findSession(id);
        long hourAgoMs = System.currentTimeMillis() - 3_600_000;
        copy.setCreationTime(hourAgoMs);
        assertEquals(0, copy.getIdleTimeInternal());
        byte[] value = server.items.get(PREFIX + id).value;
        server.put(PREFIX + id, StoredSession.withAccess(value, hourAgoMs), 0);
        assertTrue(copy.getIdleTimeInternal() > 3_500_000);
    }

    @Test
    void aSharedCookieGetsAnotherIdIfItsItemIsUndecodable() {
        server.put(PREFIX + "SHARED", new byte[3], 0);
        assertNotEquals("SHARED", one.createSession("SHARED").getId());
    }

    @Test
    void aCookieCannotSpellTheKeyOfAnotherApplication() throws LifecycleException {
        SessionManager bare = start(manager -> manager.setMsmCompatible(true));
        assertNull(bare.findSession(PREFIX + create(one, "a", 1)));
    }

    @Test
    void malformedIdsEnterNoCommand() {
        for (String id : new String[] {null, "", "a b", "a\r\nflush_all", "a\n", "\u00e4"}) {
            assertNull(one.findSession(id));
        }
        assertEquals(0, server.connections.get());
    }

    @Test
    void crawlersDoNotDisplaceTheCopiesOfUsers() throws LifecycleException {
        SessionManager small = start(manager -> {
            manager.setMaxLocalSessions(5);
            manager.setLocalAttributes("local");
        });
        String id = create(small, "local", new Object());
        Object local = read(small, id, "local");
        for (int page = 0; page < 20; page++) {
            create(small, "a", page);
            assertTrue(small.getActiveSessions() <= 5);
        }
        assertSame(local, read(small, id, "local"));
        assertEquals(21, server.items.size());
    }

    @Test
    void largeCopiesAreDroppedBeforeTheyFillTheHeap() {
        byte[] large = new byte[900_000];
        long fittingCount = LocalCopies.LEN_MAX / large.length;
        String first = create(one, "a", large);
        for (int page = 0; page < fittingCount + 5; page++) {
            create(one, "a", large);
            assertTrue(one.getActiveSessions() <= fittingCount + 1);
        }
        assertTrue(one.getActiveSessions() > fittingCount / 2);
        assertEquals(large.length, ((byte[]) read(one, first, "a")).length);
    }

    @Test
    void theCopyOfAWebSocketIsNotDropped() throws LifecycleException {
        SessionManager small = start(manager -> manager.setMaxLocalSessions(5));
        String id = create(small, "a", 1);
        ClusterSession held = (ClusterSession) small.findSession(id);
        held.markWebSocket();
        for (int user = 0; user < 20; user++) {
            read(small, create(small, "a", user), "a");
        }
        assertSame(held, small.findSession(id));
    }

    @Test
    void aNewSessionIsBriefUntilItReturnsUnlessItHasAUser() throws LifecycleException {
        SessionManager wary = start(manager -> manager.setNewSessionTimeout(60));
        String id = create(wary, "a", 1);
        wary.processExpires();
        assertEquals(60, server.items.get(PREFIX + id).ttl);
        read(other, id, "a");
        assertEquals(1860, server.items.get(PREFIX + id).ttl);
        String member = create(wary, "SPRING_SECURITY_CONTEXT", "ada");
        assertEquals(1860, server.items.get(PREFIX + member).ttl);
    }

    @Test
    void anInterruptedPageIsSaved() {
        Page page = open(one, create(one, "a", 1)).set("a", 2);
        Thread.currentThread().interrupt();
        page.end();
        assertTrue(Thread.interrupted());
        assertEquals(2, read(other, page.session.getId(), "a"));
    }

    @Test
    void aStoppedManagerLeavesNoValveAndDeletesNothing() throws LifecycleException {
        String id = create(one, "a", 1);
        one.stop();
        assertEquals(1, one.getContext().getParent().getPipeline().getValves().length);
        assertEquals(1, one.getContext().getPipeline().getValves().length);
        one.start();
        assertEquals(1, read(one, id, "a"));
    }

    @Test
    void badOptionsPreventTheStart() {
        for (String address : new String[] {"", "host", "n1:host:1", "a:1,b:2", "a:65536"}) {
            assertRefused("address", manager -> manager.setAddress(address));
        }
        assertRefused("keyPrefix", manager -> manager.setKeyPrefix(String.format("%0240d", 0)));
        assertRefused("username", manager -> manager.setPassword("x"));
        assertRefused("operationTimeout", manager -> manager.setOperationTimeout(3));
        assertRefused("maxLocalSessions", manager -> manager.setMaxLocalSessions(0));
        assertRefused("newSessionTimeout", manager -> manager.setNewSessionTimeout(-1));
    }

    @Test
    void malformedAttributesPreventTheStartAndAreNamed() {
        String[][] attributes = {
            {"msmCompatible", "yes"}, {"msmCompatible", ""}, {"operationTimeout", "3s"},
            {"maxLocalSessions", "10,000"}, {"newSessionTimeout", "9999999999"},
            {"staticFiles", "*.css"}, {"keyPrefix", "a b"}, {"msmNodeId", "n 1"},
            {"sessionAttributeNameFilter", "*"}, {"sessionAttributeValueClassNameFilter", "("},
        };
        assertAll(Arrays.stream(attributes).map(pair -> () -> assertRefused(
                pair[0] + " is \"" + pair[1] + "\": give ",
                manager -> IntrospectionUtils.setProperty(manager, pair[0], pair[1]))));
    }

    @Test
    void attributesMayHaveSpacesAroundThem() throws LifecycleException {
        SessionManager padded = start(manager -> {
            IntrospectionUtils.setProperty(manager, "msmCompatible", "True ");
            IntrospectionUtils.setProperty(manager, "operationTimeout", " 4000");
        });
        assertTrue(padded.getMsmCompatible());
        assertEquals(4000, padded.getOperationTimeout());
    }

    @Test
    void aContextPathIsEscapedInKeys() throws LifecycleException {
        SessionManager odd = start(manager -> manager.getContext().setPath("/a b:\u00e4"));
        assertEquals("sess:localhost:/a%20b%3A%C3%A4:", odd.getKeyPrefix());
    }

    @Test
    void classesAreForJava8AndNameNoServletType() throws IOException {
        File[] classes = new File("target/classes/raftcached/tomcat").listFiles();
        assertNotEquals(0, classes.length);
        for (File file : classes) {
            byte[] bytes = Files.readAllBytes(file.toPath());
            assertEquals(52, bytes[7]);
            assertFalse(new String(bytes, ISO_8859_1).contains("/servlet/"), file.getName());
        }
    }

    private void assertRefused(String word, Consumer<SessionManager> options) {
        String message = assertThrows(LifecycleException.class, () -> start(options)).getMessage();
        assertTrue(message.contains(word), message);
    }

    private static final class Faulty implements Serializable {
        private static final long serialVersionUID = 1L;
        private final transient RuntimeException error;
        private transient int failures;

        Faulty(int failures, RuntimeException error) {
            this.failures = failures;
            this.error = error;
        }

        private void writeObject(ObjectOutputStream out) throws IOException {
            if (failures-- > 0) {
                throw error;
            }
            out.defaultWriteObject();
        }
    }
}
