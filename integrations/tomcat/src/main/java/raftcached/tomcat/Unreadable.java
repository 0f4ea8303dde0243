package raftcached.tomcat;

/**
 * Stands for an attribute that this version of the application cannot deserialize. Pages do not see
 * it, and saves carry it along for the versions that can.
 */
final class Unreadable {
    /** The object stream that has the attribute, beside outdated copies of the others. */
    final byte[] stream;
    final String reason;

    Unreadable(byte[] stream, String reason) {
        this.stream = stream;
        this.reason = reason;
    }
}
