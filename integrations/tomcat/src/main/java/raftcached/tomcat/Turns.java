package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * Runs the reads and saves of one session in turn, with the application's class loader.
 *
 * <p>Serialization may wait for a lock of the application, whose holder may need a turn to send its
 * response. Others therefore pass a thread that is stuck there. If they change anything, that
 * thread begins its work again.
 */
final class Turns {
    /** The longest wait, in operation timeouts: enough for a read and a repeated write. */
    private static final long WAIT_TIMEOUTS = 3;
    private static final long LOOK_EVERY_MS = 10;
    /** A page fails after this many attempts, each of which another page has overtaken. */
    private static final int ATTEMPTS_MAX = 100;

    private final SessionManager manager;
    private final Queue queue = new Queue();
    /** Guards the state of the {@link Synchronizer}. It is free during serialization. */
    private final ReentrantLock state = new ReentrantLock(true);
    private final Set<Thread> serializing = ConcurrentHashMap.newKeySet();
    /** Read and written under the state lock. */
    private long overtakings;

    Turns(SessionManager manager) {
        this.manager = manager;
    }

    /** Tells whether this thread is inside a read or a save, as a listener may be. */
    boolean isInside() {
        return state.isHeldByCurrentThread() || serializing.contains(Thread.currentThread());
    }

    /** Runs work that must have no lasting effect before its last call of {@link #serialize}. */
    <T, E extends Exception> T call(Work<T, E> work) throws E {
        Thread thread = Thread.currentThread();
        ClassLoader loader = thread.getContextClassLoader();
        // A page may leave its thread interrupted, which must not prevent the save.
        boolean wasInterrupted = Thread.interrupted();
        thread.setContextClassLoader(manager.classLoader());
        try {
            for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
                boolean isQueued = take();
                try {
                    return work.call();
                } catch (Overtaken overtaken) {
                    continue;
                } finally {
                    state.unlock();
                    if (isQueued) {
                        queue.unlock();
                    }
                }
            }
            throw new StoreException("other pages of the session kept saving first");
        } finally {
            thread.setContextClassLoader(loader);
            if (wasInterrupted) {
                thread.interrupt();
            }
        }
    }

    void run(Runnable work) {
        call(() -> {
            work.run();
            return null;
        });
    }

    /** Runs a short change without a timeout, and without waiting for the queue. */
    void force(Runnable change) {
        state.lock();
        try {
            overtake();
            change.run();
        } finally {
            state.unlock();
        }
    }

    /** Voids what other threads are serializing. Precedes each change of the state. */
    void overtake() {
        overtakings++;
    }

    /** Runs the application's serialization during a turn, and lets others pass meanwhile. */
    <T> T serialize(Supplier<T> work) {
        long before = overtakings;
        serializing.add(Thread.currentThread());
        state.unlock();
        try {
            return work.get();
        } finally {
            serializing.remove(Thread.currentThread());
            state.lock();
            requireNoOvertaking(before);
        }
    }

    private void requireNoOvertaking(long before) {
        if (overtakings != before) {
            throw new Overtaken();
        }
    }

    /** Takes the state lock. Returns whether it has taken the queue too, or else passed it. */
    private boolean take() {
        long waitMs = WAIT_TIMEOUTS * manager.getOperationTimeout();
        boolean isQueued = false;
        try {
            isQueued = queue.tryLock(0, MILLISECONDS) || awaitQueue(waitMs);
            if (state.tryLock(0, MILLISECONDS) || awaitState(waitMs)) {
                return isQueued;
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        } finally {
            if (isQueued && !state.isHeldByCurrentThread()) {
                queue.unlock();
            }
        }
        throw timedOut();
    }

    /** Returns false as soon as the first in the queue is stuck. */
    private boolean awaitQueue(long waitMs) throws InterruptedException {
        Waiters waiters = manager.store().waiters();
        waiters.enter();
        try {
            for (long waitedMs = 0; waitedMs < waitMs; waitedMs += LOOK_EVERY_MS) {
                if (queue.tryLock(LOOK_EVERY_MS, MILLISECONDS)) {
                    return true;
                }
                Thread first = queue.first();
                if (first != null && serializing.contains(first)
                        && first.getState() != Thread.State.RUNNABLE) {
                    return false;
                }
            }
        } finally {
            waiters.leave();
        }
        throw timedOut();
    }

    private boolean awaitState(long waitMs) throws InterruptedException {
        Waiters waiters = manager.store().waiters();
        waiters.enter();
        try {
            return state.tryLock(waitMs, MILLISECONDS);
        } finally {
            waiters.leave();
        }
    }

    private static StoreException timedOut() {
        return new StoreException("earlier reads and saves of the session have not ended");
    }

    interface Work<T, E extends Exception> {
        T call() throws E;
    }

    /** Leaves work whose serialization is void. */
    static final class Overtaken extends RuntimeException {
        private static final long serialVersionUID = 1L;

        private Overtaken() {
            super(null, null, false, false);
        }
    }

    private static final class Queue extends ReentrantLock {
        private static final long serialVersionUID = 1L;

        Queue() {
            super(true);
        }

        Thread first() {
            return getOwner();
        }
    }
}
