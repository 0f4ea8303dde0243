package raftcached.tomcat;

/** A stored value is not a session that this application can load. */
final class UndecodableException extends Exception {
    private static final long serialVersionUID = 1L;

    UndecodableException(Throwable cause) {
        super(cause);
    }
}
