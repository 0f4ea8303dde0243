package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.concurrent.locks.ReentrantLock;

/** A thread's exclusive use of a session's item, with the application's class loader. */
final class Turn {
    /** The longest wait, in operation timeouts: enough for a read and a repeated write. */
    private static final long WAIT_TIMEOUTS = 3;

    private final ReentrantLock lock;
    private final Thread thread = Thread.currentThread();
    private final ClassLoader loader = thread.getContextClassLoader();
    /** A page may leave its thread interrupted, which must not prevent the save. */
    private final boolean wasInterrupted = Thread.interrupted();

    Turn(ReentrantLock lock, SessionManager manager) {
        this.lock = lock;
        try {
            if (!lock.tryLock(WAIT_TIMEOUTS * manager.getOperationTimeout(), MILLISECONDS)) {
                throw new StoreException("earlier reads and saves of the session have not ended");
            }
        } catch (InterruptedException error) {
            thread.interrupt();
            throw new StoreException("the wait for the session was cancelled", error);
        }
        thread.setContextClassLoader(manager.classLoader());
    }

    void end() {
        lock.unlock();
        thread.setContextClassLoader(loader);
        if (wasInterrupted) {
            thread.interrupt();
        }
    }
}
