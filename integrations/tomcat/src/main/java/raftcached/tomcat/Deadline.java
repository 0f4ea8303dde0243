package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

/** Bounds the attempts of a write that other Tomcats keep overtaking. */
final class Deadline {
    private final long atNs;

    Deadline(SessionManager manager) {
        atNs = System.nanoTime() + MILLISECONDS.toNanos(manager.getOperationTimeout());
    }

    void requireTime() {
        if (System.nanoTime() - atNs > 0) {
            throw new StoreException("other Tomcats kept writing first until operationTimeout");
        }
    }
}
