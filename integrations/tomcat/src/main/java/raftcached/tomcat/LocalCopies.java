package raftcached.tomcat;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantLock;
import org.apache.catalina.Session;

/** Bounds the live sessions of a manager, and looks after them between requests. */
final class LocalCopies {
    private static final int PROBE_BATCH = 100;
    /** A tenth of the copies is dropped at once, so that sorting them is rare. */
    private static final int DROP_DIVISOR = 10;
    /** The cap on the copies' serialized bytes. Their objects take several times as much heap. */
    static final long LEN_MAX = Runtime.getRuntime().maxMemory() / 32;

    private final SessionManager manager;
    /** The sessions that were used outside their pages, as by a WebSocket. */
    private final Set<ClusterSession> unsaved = ConcurrentHashMap.newKeySet();
    private final ReentrantLock trimming = new ReentrantLock();
    /** The bytes of the copies after the last trim, plus their growth since. */
    private final AtomicLong lenBound = new AtomicLong();

    LocalCopies(SessionManager manager) {
        this.manager = manager;
    }

    void noteGrowth(int len) {
        lenBound.addAndGet(len);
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

    /** Drops idle copies at either cap. */
    void makeRoom() {
        boolean isFull = manager.getActiveSessions() >= manager.getMaxLocalSessions()
                || lenBound.get() >= LEN_MAX;
        if (isFull && trimming.tryLock()) {
            try {
                trim();
            } finally {
                trimming.unlock();
            }
        }
    }

    void dropAll() {
        saveAll();
        all().forEach(this::drop);
        unsaved.clear();
    }

    /** Drops the copies of crawlers first, then the least recently used. */
    private void trim() {
        lenBound.set(0);
        // The ranks are copied, because pages change them during the sort.
        Map<ClusterSession, Long> ranks = new HashMap<>();
        long len = 0;
        for (ClusterSession copy : all()) {
            long offset = copy.isEstablished() ? 0 : Long.MIN_VALUE;
            ranks.put(copy, offset + copy.getThisAccessedTimeInternal());
            len += copy.synchronizer().item().len();
        }
        List<ClusterSession> copies = new ArrayList<>(ranks.keySet());
        copies.sort(Comparator.comparing(ranks::get));
        int cap = manager.getMaxLocalSessions();
        int excessCount = copies.size() - cap + Math.max(1, cap / DROP_DIVISOR);
        long lenGoal = LEN_MAX - LEN_MAX / DROP_DIVISOR;
        for (ClusterSession copy : copies) {
            if ((excessCount > 0 || len > lenGoal) && copy.isDroppable()) {
                excessCount--;
                len -= copy.synchronizer().item().len();
                drop(copy);
            }
        }
        lenBound.addAndGet(Math.min(len, lenGoal));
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
