package raftcached.tomcat;

/** Converts session timeouts to TTLs. Both are in seconds. */
final class Expiry {
    /** The TTL of an item that never expires. */
    static final long NEVER = -1;

    private static final long SLACK_DIVISOR = 20;
    private static final long SLACK_MAX = 60;
    private static final long RELATIVE_MAX = 30 * 24 * 3600;

    private Expiry() {
    }

    /** Adds 5 % of slack, during which pages that only read need no refresh. */
    static long ttl(int timeout) {
        long slack = Math.max(1, Math.min(SLACK_MAX, timeout / SLACK_DIVISOR));
        return timeout <= 0 ? NEVER : timeout + slack;
    }

    /** The protocol takes more than 30 days for a date, which has 31 bits. */
    static long exptime(long ttl, long nowMs) {
        long exptime = ttl <= RELATIVE_MAX ? ttl : nowMs / 1000 + ttl;
        return ttl == NEVER || exptime > Integer.MAX_VALUE ? 0 : exptime;
    }

    /** Tells whether an item could expire before a session that is idle from now on. */
    static boolean needsRefresh(long ttl, int timeout) {
        return ttl != NEVER && (timeout <= 0 || ttl <= timeout);
    }
}
