package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Keeps an outage from occupying all of Tomcat's threads, which pages without a session need.
 *
 * <p>At worst, a page fails at once that would have succeeded at the very end of an outage.
 */
final class Waiters {
    static final int COUNT_MAX = 32;
    /** A failover, or a restart of the agent, ends sooner, and so fails no page. */
    private static final long GRACE_NS = SECONDS.toNanos(1);

    private final AtomicInteger count = new AtomicInteger();
    /** The start of the first command that has failed since the last success, or null. */
    private final AtomicReference<Long> failingSinceNs = new AtomicReference<>();

    /** Admits a thread that is about to wait for the store. */
    void enter() {
        Long since = failingSinceNs.get();
        if (count.incrementAndGet() > COUNT_MAX && since != null
                && System.nanoTime() - since > GRACE_NS) {
            leave();
            throw new StoreException(
                    "raftcached is unavailable, and " + COUNT_MAX + " other pages wait for it");
        }
    }

    void leave() {
        count.decrementAndGet();
    }

    void noteSuccess() {
        failingSinceNs.set(null);
    }

    void noteFailure(long beganNs) {
        failingSinceNs.compareAndSet(null, beganNs);
    }
}
