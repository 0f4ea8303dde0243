package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A session's item as this Tomcat has last read or written it. The caller has one of the
 * {@link Turns}, except for the methods that say otherwise.
 */
final class KnownItem {
    /** Work outside pages reads the item this often at most, and may see a copy of this age. */
    private static final long CATCH_UP_NS = MILLISECONDS.toNanos(100);

    private final SessionStore store;
    private final LocalCopies copies;
    private final AtomicBoolean wasWritten = new AtomicBoolean();
    private volatile long caughtUpAtNs = System.nanoTime() - CATCH_UP_NS;
    private volatile int len;
    /** Null if a write has not told it. */
    private String casUnique;
    /** Whether no other value can have this cas unique, see {@link StoredSession#casUnique}. */
    private boolean identifiesValue;
    private int timeout;
    private long ttl;
    private long ttlSeenAtNs;
    /** The length from which the server has refused this session, so that it is not sent twice. */
    private int refusedLen = Integer.MAX_VALUE;

    KnownItem(SessionManager manager) {
        store = manager.store();
        copies = manager.copies();
    }

    /** Returns the length of the uncompressed value. Needs no lock. */
    int len() {
        return len;
    }

    /** Runs a read unless it has just run. Needs no lock. */
    void throttle(Runnable catchUp) {
        if (System.nanoTime() - caughtUpAtNs >= CATCH_UP_NS) {
            catchUp.run();
            caughtUpAtNs = System.nanoTime();
        }
    }

    /** Tells whether this Tomcat has written the item since the last call. Needs no lock. */
    boolean takeWritten() {
        return wasWritten.getAndSet(false);
    }

    boolean hasCasUnique() {
        return casUnique != null;
    }

    void remember(SessionStore.Found found) {
        casUnique = found.item.casUnique;
        identifiesValue = casUnique.equals(found.stored.casUnique());
        timeout = found.stored.timeout;
        rememberTtl(found.item.ttl);
        rememberLen(found.value.length);
    }

    void rememberTtl(long seconds) {
        ttl = seconds;
        ttlSeenAtNs = System.nanoTime();
    }

    boolean needsRefresh(int sessionTimeout) {
        long left = Math.max(0, ttl - NANOSECONDS.toSeconds(System.nanoTime() - ttlSeenAtNs));
        return ttl != Expiry.NEVER && Expiry.needsRefresh(left, sessionTimeout);
    }

    /** Reads the item, without its value if that is unchanged and no refresh needs it. */
    Client.Item reread(String id) {
        if (identifiesValue && !needsRefresh(timeout)) {
            Client.Item item = store.get(id, casUnique);
            if (item == null || item.value != null) {
                return item;
            }
            rememberTtl(item.ttl);
            if (!needsRefresh(timeout)) {
                return item;
            }
        }
        return store.get(id, null);
    }

    /** Creates the item, or replaces the known version. Only a refused value is compressed. */
    Client.Outcome write(Snapshot snapshot, boolean isNew) {
        String replaced = isNew ? null : casUnique;
        rememberWrite(null);
        timeout = snapshot.timeout;
        rememberTtl(snapshot.ttl);
        rememberLen(snapshot.value.length);
        boolean compresses = snapshot.value.length >= refusedLen;
        Client.Written written = store.write(snapshot, replaced, compresses);
        if (written.outcome == Client.Outcome.TOO_LARGE && !compresses) {
            refusedLen = snapshot.value.length;
            written = store.write(snapshot, replaced, true);
        }
        if (written.outcome == Client.Outcome.TOO_LARGE) {
            throw new StoreException("a session of " + snapshot.value.length + " bytes is too large"
                    + " for an item, even compressed: keep less in the session, or raise -I");
        }
        rememberWrite(written.casUnique);
        return written.outcome;
    }

    /** Gives the item its full TTL, if that is due. */
    void refresh(SessionStore.Found found) {
        long full = Expiry.ttl(found.stored.timeout);
        boolean hasTtlOfMsm = found.stored.isFromMsm() && found.item.ttl > full;
        if (hasTtlOfMsm || Expiry.needsRefresh(found.item.ttl, found.stored.timeout)) {
            rememberWrite(null);
            // The next page tries again after a failure, so that this one waits only once.
            rememberTtl(full);
            rememberWrite(store.refresh(found));
        }
    }

    private void rememberLen(int newLen) {
        copies.noteGrowth(Math.max(0, newLen - len));
        len = newLen;
    }

    private void rememberWrite(String chosenCasUnique) {
        wasWritten.set(true);
        casUnique = chosenCasUnique;
        identifiesValue = chosenCasUnique != null;
    }
}
