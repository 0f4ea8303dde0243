package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;

class WaitersTest {
    private final Waiters waiters = new Waiters();

    @Test
    void onlyALastingOutageLimitsTheWaiters() {
        for (int count = 0; count < Waiters.COUNT_MAX; count++) {
            waiters.enter();
        }
        waiters.noteFailure(System.nanoTime() + SECONDS.toNanos(3600));
        waiters.enter();
        waiters.leave();
        waiters.noteSuccess();
        waiters.noteFailure(System.nanoTime() - SECONDS.toNanos(2));
        assertThrows(StoreException.class, waiters::enter);
        waiters.leave();
        waiters.enter();
        assertThrows(StoreException.class, waiters::enter);
        waiters.noteSuccess();
        waiters.enter();
    }
}
