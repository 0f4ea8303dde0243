package raftcached.tomcat;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import org.apache.catalina.Session;

/** Bounds the live sessions of a manager, and looks after them between requests. */
final class LocalCopies {
    private static final int PROBE_BATCH = 100;
    /** A tenth of the copies is dropped at once, so that sorting them is rare. */
    private static final int DROP_DIVISOR = 10;

    private final SessionManager manager;
    /** The sessions that were used outside their pages, as by a WebSocket. */
    private final Set<ClusterSession> unsaved = ConcurrentHashMap.newKeySet();
    private final ReentrantLock trimming = new ReentrantLock();

    LocalCopies(SessionManager manager) {
        this.manager = manager;
    }

    void saveLater(ClusterSession session) {
        unsaved.add(session);
    }

    /** Stops at the first failure, because each further one would take another timeout. */
    void saveAll() {
        for (ClusterSession session : new ArrayList<>(unsaved)) {
            unsaved.remove(session);
            // A new ID is left to its page, which alone can tell the browser.
            boolean isLeftToPage =
                    session.usage().pages() > 0 && !session.synchronizer().isStored();
            if (!isLeftToPage && !session.saveUnattended(false)) {
                return;
            }
        }
    }

    /** Ends the copies whose items have expired, or were deleted by another Tomcat. */
    void expireMissing() {
        Map<String, ClusterSession> byId = new HashMap<>();
        all().forEach(session -> byId.put(session.synchronizer().storedId(), session));
        byId.remove(null);
        List<String> ids = new ArrayList<>(byId.keySet());
        for (int start = 0; start < ids.size(); start += PROBE_BATCH) {
            List<String> batch = ids.subList(start, Math.min(ids.size(), start + PROBE_BATCH));
            for (String id : manager.store().missing(batch)) {
                byId.get(id).synchronizer().onMissing(id);
                byId.get(id).expireIfVanished();
            }
        }
    }

    /** Drops idle copies at the cap: those of crawlers first, then the least recently used. */
    void makeRoom() {
        int cap = manager.getMaxLocalSessions();
        if (manager.getActiveSessions() < cap || !trimming.tryLock()) {
            return;
        }
        try {
            // The ranks are copied, because pages change them during the sort.
            Map<ClusterSession, Long> ranks = new HashMap<>();
            for (ClusterSession session : all()) {
                long offset = session.isEstablished() ? 0 : Long.MIN_VALUE;
                ranks.put(session, offset + session.getThisAccessedTimeInternal());
            }
            ranks.keySet().stream()
                    .sorted(Comparator.comparing(ranks::get))
                    .filter(copy -> copy.usage().pages() == 0 && copy.synchronizer().isStored())
                    .limit(Math.max(0, ranks.size() - cap + Math.max(1, cap / DROP_DIVISOR)))
                    .forEachOrdered(this::drop);
        } finally {
            trimming.unlock();
        }
    }

    void dropAll() {
        saveAll();
        all().forEach(this::drop);
        unsaved.clear();
    }

    private void drop(ClusterSession session) {
        manager.remove(session);
        Thread thread = Thread.currentThread();
        ClassLoader loader = thread.getContextClassLoader();
        thread.setContextClassLoader(manager.classLoader());
        try {
            session.passivate();
        } finally {
            thread.setContextClassLoader(loader);
        }
    }

    private List<ClusterSession> all() {
        List<ClusterSession> copies = new ArrayList<>();
        for (Session session : manager.findSessions()) {
            copies.add((ClusterSession) session);
        }
        return copies;
    }
}
