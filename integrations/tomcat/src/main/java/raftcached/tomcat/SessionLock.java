package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * Makes the pages of other Tomcats wait while pages on this one may change objects in place.
 *
 * <p>The lock only avoids conflicts. A page without it still loses nothing, because a conflict
 * fails the later save. It is therefore a plain item with a TTL, and every failure just leaves the
 * page without it. At worst, a download or a dead Tomcat delays one user's pages for that TTL.
 */
final class SessionLock {
    private static final long PAUSE_MAX_NS = MILLISECONDS.toNanos(20);
    private static final long PAUSE_FIRST_NS = MILLISECONDS.toNanos(2);

    private final ClusterSession session;
    /** The pages of this Tomcat share the lock. */
    private final AtomicInteger pages = new AtomicInteger();
    private final ReentrantLock gate = new ReentrantLock();

    // Read and written under the gate.
    private String id;
    /** Null unless this Tomcat has the item. */
    private String casUnique;
    /** When the item expires, or when to try again after a failure. */
    private long endsAtNs = System.nanoTime();

    SessionLock(ClusterSession session) {
        this.session = session;
    }

    /** Waits for the lock, and then merges what its earlier holders have saved. */
    void enter() {
        pages.incrementAndGet();
        try {
            // The page at the gate may be waiting for a lock of the application that this one has.
            if (!gate.tryLock(session.owner().getLockTimeout() + 1L, SECONDS)) {
                return;
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            return;
        }
        try {
            if (System.nanoTime() - endsAtNs >= 0) {
                acquire();
                session.synchronizer().catchUp();
            }
        } finally {
            gate.unlock();
        }
    }

    void leave() {
        if (pages.decrementAndGet() > 0) {
            return;
        }
        gate.lock();
        try {
            if (pages.get() == 0) {
                release();
            }
        } finally {
            gate.unlock();
        }
    }

    private void acquire() {
        SessionStore store = session.owner().store();
        int ttl = session.owner().getLockTimeout();
        // An item can outlive its TTL by a second.
        long deadline = System.nanoTime() + SECONDS.toNanos(ttl + 1L);
        id = session.synchronizer().storedId();
        casUnique = null;
        try {
            do {
                casUnique = store.lock(id, ttl);
            } while (casUnique == null && waitUntilFree(store, deadline));
        } catch (StoreException error) {
            session.owner().report("a page runs without the lock of its session", error);
        }
        endsAtNs = System.nanoTime() + SECONDS.toNanos(ttl);
    }

    /** Polls with reads, because even a refused attempt costs the cluster a log entry. */
    private boolean waitUntilFree(SessionStore store, long deadline) {
        long pauseNs = PAUSE_FIRST_NS;
        while (System.nanoTime() - deadline < 0 && !Thread.currentThread().isInterrupted()) {
            LockSupport.parkNanos(ThreadLocalRandom.current().nextLong(pauseNs / 4, pauseNs));
            if (!store.isLocked(id)) {
                return true;
            }
            pauseNs = Math.min(2 * pauseNs, PAUSE_MAX_NS);
        }
        return false;
    }

    private void release() {
        try {
            if (casUnique != null) {
                session.owner().store().unlock(id, casUnique);
            }
        } catch (StoreException error) {
            session.owner().report("a session stays locked until lockTimeout", error);
        } finally {
            casUnique = null;
            endsAtNs = System.nanoTime();
        }
    }
}
