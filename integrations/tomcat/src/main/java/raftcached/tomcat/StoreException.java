package raftcached.tomcat;

/**
 * A session could not be read, saved or deleted.
 *
 * <p>The exception is unchecked, because Tomcat takes an {@code IOException} for a miss. It is no
 * {@code IllegalStateException}, which applications take for a session that has already ended.
 */
public final class StoreException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    StoreException(String message) {
        super(message);
    }

    StoreException(String message, Throwable cause) {
        super(message + ": " + cause, cause);
    }
}
