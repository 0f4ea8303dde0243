package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.concurrent.locks.ReentrantLock;

/** A thread's exclusive use of a session's item, with the application's class loader. */
final class Turn {
    /** The longest wait, in operation timeouts: enough for a read and a repeated write. */
    private static final long WAIT_TIMEOUTS = 3;
    /** How long the holder must be stuck before a thread that can do without a turn gives up. */
    private static final long STUCK_MS = 50;

    private final Lock lock;
    private final Thread thread = Thread.currentThread();
    private final ClassLoader loader = thread.getContextClassLoader();
    /** A page may leave its thread interrupted, which must not prevent the save. */
    private final boolean wasInterrupted = Thread.interrupted();

    private Turn(Lock lock) {
        this.lock = lock;
    }

    static Turn take(Lock lock, SessionManager manager) {
        return take(lock, manager, false);
    }

    /**
     * Returns null if the holder waits for a lock of the application. It may be serializing an
     * object whose lock this thread has, in which case neither could go on.
     */
    static Turn takeUnlessStuck(Lock lock, SessionManager manager) {
        return take(lock, manager, true);
    }

    private static Turn take(Lock lock, SessionManager manager, boolean givesUp) {
        Turn turn = new Turn(lock);
        try {
            if (!lock.tryLock(0, MILLISECONDS) && !await(lock, manager, givesUp)) {
                turn.restoreThread();
                return null;
            }
        } catch (InterruptedException error) {
            turn.thread.interrupt();
            throw new StoreException("the wait for the session was cancelled", error);
        }
        turn.thread.setContextClassLoader(manager.classLoader());
        return turn;
    }

    void end() {
        lock.unlock();
        restoreThread();
    }

    private static boolean await(Lock lock, SessionManager manager, boolean givesUp)
            throws InterruptedException {
        long waitMs = WAIT_TIMEOUTS * manager.getOperationTimeout();
        long stepMs = givesUp ? STUCK_MS : waitMs;
        Waiters waiters = manager.store().waiters();
        waiters.enter();
        try {
            for (long waitedMs = 0; waitedMs < waitMs; waitedMs += stepMs) {
                boolean wasStuck = givesUp && lock.isHolderStuck();
                if (lock.tryLock(stepMs, MILLISECONDS)) {
                    return true;
                }
                if (wasStuck && lock.isHolderStuck()) {
                    return false;
                }
            }
        } finally {
            waiters.leave();
        }
        throw new StoreException("earlier reads and saves of the session have not ended");
    }

    private void restoreThread() {
        thread.setContextClassLoader(loader);
        if (wasInterrupted) {
            thread.interrupt();
        }
    }

    /** The lock of one session's turns. */
    static final class Lock extends ReentrantLock {
        private static final long serialVersionUID = 1L;

        Lock() {
            super(true);
        }

        /** The manager's own waits all have a timeout, and so another state. */
        private boolean isHolderStuck() {
            Thread holder = getOwner();
            Thread.State state = holder == null ? null : holder.getState();
            return state == Thread.State.BLOCKED || state == Thread.State.WAITING;
        }
    }
}
