package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.Serializable;
import java.security.Principal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class MergeTest extends TwoManagers {
    private static final String USER = "SPRING_SECURITY_CONTEXT";

    /** Four tabs each own an attribute, and their pages interleave on random managers. */
    @Test
    void overlappingChangesOfDifferentAttributesAreAllKept() {
        Seeds.check(30, random -> {
            String id = create(one, USER, "ada");
            Map<String, Page> running = new HashMap<>();
            Map<String, Collection<Object>> held = new HashMap<>();
            Map<String, Set<Object>> model = new HashMap<>();
            for (int step = 0; step < 100; step++) {
                String name = "tab" + random.nextInt(4);
                Page page = running.get(name);
                int action = random.nextInt(8);
                if (page == null) {
                    running.put(name, open(random.nextBoolean() ? one : other, id));
                    held.put(name, running.get(name).collection(name));
                    assertEquals(model.get(name), held.get(name));
                } else if (action < 4) {
                    running.remove(name).end();
                } else if (action == 4) {
                    page.set(name, null);
                    model.remove(name);
                } else if (model.containsKey(name)) {
                    held.get(name).add(step);
                    model.get(name).add(step);
                } else {
                    held.put(name, new HashSet<>(1024));
                    page.set(name, held.get(name));
                    model.put(name, new HashSet<>());
                }
            }
            assertEquals(0, one.getConflicts() + other.getConflicts());
        });
    }

    @Test
    void aHashTableThatIsOnlyReadIsNotWritten() {
        String id = create(one, "seen", new HashSet<>(1024));
        server.verbs.clear();
        assertSame(read(other, id, "seen"), read(other, id, "seen"));
        assertEquals(Arrays.asList("mg", "mg"), server.verbs);
    }

    @Test
    void theLaterOfTwoChangesInPlaceFails() {
        // A third page reads the session again before the slow one changes it, after, or never.
        for (int reloadStep = 0; reloadStep < 3; reloadStep++) {
            String id = create(one, "cart", new ArrayList<>());
            Page slow = open(one, id);
            Collection<Object> cart = slow.collection("cart");
            Page quick = open(other, id);
            quick.collection("cart").add("tea");
            quick.end();
            if (reloadStep == 0) {
                assertEquals(Arrays.asList("tea"), read(one, id, "cart"));
            }
            cart.add("tea");
            if (reloadStep == 1) {
                assertEquals(Arrays.asList("tea"), read(one, id, "cart"));
            }
            String message = assertThrows(StoreException.class, slow::end).getMessage();
            assertTrue(message.contains("\"cart\""), message);
            assertEquals(Arrays.asList("tea"), read(one, id, "cart"));
            assertEquals(reloadStep + 1, one.getConflicts());
        }
    }

    @Test
    void aChangedFieldOfTheLoginIsNoOtherUser() {
        String id = create(one, USER, new Login());
        Page cart = open(one, id).set("cart", "tea");
        Page profile = open(other, id);
        ((Login) profile.session.getAttribute(USER)).visits++;
        profile.end();
        cart.end();
        assertEquals("tea", read(other, id, "cart"));
        assertEquals(1, ((Login) read(one, id, USER)).visits);
    }

    @Test
    void workOutsideAPageSeesTheChangesOfOtherTomcats() {
        String id = create(one, "cart", "tea");
        ClusterSession kept = (ClusterSession) one.findSession(id);
        open(other, id).set("cart", "jam").end();
        assertEquals("jam", kept.getAttribute("cart"));
    }

    @Test
    void aRotationDoesNotUndoALogoutDuringALostQuorum() {
        String id = create(one, USER, "ada");
        Page page = open(one, id);
        one.rotateSessionId(page.session);
        server.onNextDelete = () -> {
            server.items.remove(PREFIX + id);
            return "SERVER_ERROR no quorum";
        };
        page.end();
        assertEquals(Collections.emptySet(), sessionKeys());
    }

    @Test
    void aSecondFactorNeverReachesAnotherUser() {
        for (boolean isLoginFirst : new boolean[] {true, false}) {
            String id = create(one, USER, "eve");
            Page factor = open(one, id).set("verified", true);
            Page login = open(other, id).set(USER, "ada");
            (isLoginFirst ? login : factor).end();
            (isLoginFirst ? factor : login).end();
            assertEquals("ada", read(one, id, USER));
            assertNull(read(one, id, "verified"));
        }
    }

    @Test
    void aLogoutWinsAgainstAChangeOfTheSecurityContext() {
        for (boolean isLogoutFirst : new boolean[] {true, false}) {
            String id = create(one, USER, "ada");
            Page change = open(one, id).set(USER, "ada with a new token");
            Page logout = open(other, id).set(USER, null);
            (isLogoutFirst ? logout : change).end();
            (isLogoutFirst ? change : logout).end();
            assertNull(read(one, id, USER));
        }
    }

    @Test
    void nothingPassesBetweenTheOldIdAndTheNew() {
        String id = create(one, "a", 1);
        Page login = open(one, id);
        String newId = one.rotateSessionId(login.session);
        login.set(USER, "ada");
        assertNull(read(one, id, USER));
        open(other, id).set("planted", true).end();
        login.end();
        assertNull(read(other, newId, "planted"));
        assertEquals(Collections.singleton(PREFIX + newId), sessionKeys());
    }

    @Test
    void aSlowPageDoesNotWriteIntoALaterSessionWithItsId() {
        String id = create(one, "a", 1);
        Page slow = open(one, id).set(USER, "ada");
        open(other, id).session.invalidate();
        Page later = new Page(other.createSession(id));
        later.session.setCreationTime(slow.session.getCreationTime() + 1);
        later.end();
        slow.end();
        assertNull(read(one, id, USER));
    }

    @Test
    void twoTomcatsMayCreateASessionForASharedCookie() {
        Page first = new Page(one.createSession("SHARED")).set("a", 1);
        new Page(other.createSession("SHARED")).set("b", 2).end();
        first.end();
        assertEquals(1, read(other, "SHARED", "a"));
        assertEquals(2, read(one, "SHARED", "b"));
    }

    /** Each thread changes its manager's map without a lock that the other threads' saves take. */
    @Test
    void threadsThatChangeAMapDuringItsSaveLoseNothing() {
        String id = create(one, "0", new HashMap<>());
        open(one, id).set("1", new HashMap<>()).end();
        List<CompletableFuture<Void>> tabs = new ArrayList<>();
        AtomicInteger keys = new AtomicInteger();
        for (int tab = 0; tab < 8; tab++) {
            int side = tab % 2;
            tabs.add(CompletableFuture.runAsync(() -> {
                for (int click = 0; click < 50; click++) {
                    Page page = open(side == 0 ? one : other, id);
                    synchronized (page.session.getSession()) {
                        @SuppressWarnings("unchecked")
                        Map<Integer, String> map =
                                (Map<Integer, String>) page.session.getAttribute("" + side);
                        map.put(keys.incrementAndGet(), "x");
                    }
                    page.end();
                }
            }, task -> new Thread(task).start()));
        }
        tabs.forEach(CompletableFuture::join);
        assertEquals(200, ((Map<?, ?>) read(other, id, "0")).size());
        assertEquals(200, ((Map<?, ?>) read(one, id, "1")).size());
        assertEquals(0, one.getConflicts() + other.getConflicts());
    }

    private Set<String> sessionKeys() {
        Set<String> keys = new HashSet<>(server.items.keySet());
        keys.removeIf(key -> !key.startsWith(PREFIX));
        return keys;
    }

    /** Has the shape of Spring Security's context. */
    public static final class Login implements Serializable {
        private static final long serialVersionUID = 1L;
        private int visits;

        public Principal getAuthentication() {
            return () -> "ada";
        }
    }
}
