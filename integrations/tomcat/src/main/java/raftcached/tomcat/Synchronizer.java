package raftcached.tomcat;

import java.util.Map;
import java.util.Set;

/**
 * Keeps one live session in step with its item. Its reads and saves queue; its pages do not.
 *
 * <pre>
 * CURRENT --- a save or delete fails ---&gt; STALE --- the next read ---&gt; CURRENT
 * any ------- the item is missing ------&gt; VANISHED
 * any ------- a logout on this Tomcat --&gt; DELETED
 * </pre>
 *
 * <p>A stale session drops its changes, because the failed write may have happened, and merging
 * it twice could undo a newer change. Every page that was using the session then fails.
 */
final class Synchronizer {
    private final ClusterSession session;
    private final SessionManager manager;
    private final SessionStore store;
    private final Changes changes;
    private final Turns turns;

    // Written during a turn.
    private volatile State state = State.CURRENT;
    /** The ID of the item: null before the first save, and the old ID during a rotation. */
    private volatile String storedId;
    /** Counts the moments at which changes of running pages may have been dropped. */
    private volatile int losses;

    // Read and written during a turn.
    private final KnownItem item;
    private long revision;
    private String lossReason;

    Synchronizer(ClusterSession session, SessionManager manager) {
        this.session = session;
        this.manager = manager;
        store = manager.store();
        turns = new Turns(manager);
        changes = new Changes(session, turns);
        item = new KnownItem(manager);
    }

    String storedId() {
        return storedId;
    }

    int losses() {
        return losses;
    }

    boolean hasVanished() {
        return state == State.VANISHED;
    }

    boolean isCurrent() {
        return state == State.CURRENT;
    }

    /** Tells whether the item has the session's present ID. */
    boolean isStored() {
        return storedId != null && storedId.equals(session.getIdInternal());
    }

    /** Fills an empty session, and returns the copy that then serves its ID. */
    ClusterSession load(SessionStore.Found found) throws UndecodableException {
        return turns.call(() -> {
            changes.reset(changes.decode(found.stored));
            remember(found);
            ClusterSession published = manager.publish(session);
            if (published == session) {
                session.activate();
                refresh(found);
            }
            return published;
        });
    }

    /** Brings the session up to date for a new page, and tells whether it still has this ID. */
    boolean revalidate(String id) throws UndecodableException {
        return turns.call(() -> {
            if (!hasEnded() && id.equals(storedId) && isStored()) {
                refresh(pull());
            }
            return isCurrent() && id.equals(session.getIdInternal());
        });
    }

    KnownItem item() {
        return item;
    }

    Turns turns() {
        return turns;
    }

    /** Reads the item again. A failure is only logged, because the next save checks again. */
    void catchUp() {
        try {
            turns.call(() -> isCurrent() && isStored() ? pull() : null);
        } catch (StoreException | UndecodableException error) {
            manager.report("a copy of a session may be outdated", error);
        }
    }

    /** Stores the changes, or throws if any may have been dropped since {@link #losses}. */
    void save(int lossesBefore, boolean isEndOfPage) {
        turns.run(() -> {
            requireNoLoss(lossesBefore);
            if (isCurrent()) {
                saveChanges(session.usage().fetched(isEndOfPage));
                session.usage().markSaved();
            }
            requireNoLoss(lossesBefore);
            if (isEndOfPage && isCurrent() && isStored()) {
                refreshAfterPage();
            }
        });
    }

    void delete() {
        if (hasEnded()) {
            return;
        }
        turns.run(() -> {
            turns.overtake();
            try {
                if (storedId != null) {
                    store.delete(storedId, null);
                }
                state = State.DELETED;
            } catch (StoreException error) {
                becomeStale();
                throw error;
            }
        });
    }

    /** Gives up an ID that is not yet stored, because a failed page does not send its cookie. */
    void abandonNewId() {
        if (isCurrent() && !isStored()) {
            // The page's failure may be that it got no turn.
            turns.force(() -> {
                if (isCurrent() && !isStored()) {
                    becomeStale();
                }
            });
        }
    }

    /** Takes note that an ID has no item, which is harmless if the session has left that ID. */
    void onMissing(String id) {
        turns.run(() -> {
            turns.overtake();
            if (!hasEnded() && id.equals(storedId)) {
                state = State.VANISHED;
            }
        });
    }

    private void requireNoLoss(int lossesBefore) {
        if (state == State.STALE || losses != lossesBefore) {
            throw new StoreException(lossReason);
        }
    }

    private void saveChanges(Set<String> fetched) {
        turns.overtake();
        try {
            Deadline deadline = new Deadline(manager);
            while (isCurrent()) {
                Map<String, Changes.Part> scanned = changes.scan(fetched);
                if (isStored() && !changes.exist(scanned)) {
                    return;
                }
                if (storedId != null && !isStored()) {
                    rotate(scanned);
                    return;
                }
                if (storedId != null && !item.hasCasUnique()) {
                    apply(store.read(storedId), fetched);
                } else if (write(scanned, fetched)) {
                    return;
                } else {
                    deadline.requireTime();
                }
            }
        } catch (Changes.Conflict conflict) {
            becomeStale();
            manager.countConflicts(1);
            throw new StoreException(conflict.getMessage());
        } catch (UndecodableException error) {
            becomeStale();
            throw new StoreException("another Tomcat has stored an undecodable session", error);
        } catch (Turns.Overtaken overtaken) {
            throw overtaken;
        } catch (RuntimeException | Error error) {
            becomeStale();
            throw error;
        }
    }

    /** Returns false if another Tomcat wrote first, whose revision has then been merged. */
    private boolean write(Map<String, Changes.Part> scanned, Set<String> fetched)
            throws UndecodableException {
        String id = storedId == null ? session.getIdInternal() : storedId;
        Snapshot snapshot = Snapshot.take(id, session, changes, scanned);
        // After a rotation by another page, the parts may hold a login that the old ID must lack.
        if (!snapshot.id.equals(session.getIdInternal())) {
            return false;
        }
        Client.Outcome outcome = item.write(snapshot, storedId == null);
        if (outcome == Client.Outcome.MISSING || outcome == Client.Outcome.MISSING_ON_REPEAT) {
            state = State.VANISHED;
            return true;
        }
        SessionStore.Found found = outcome == Client.Outcome.DONE ? null : store.read(snapshot.id);
        if (outcome == Client.Outcome.DONE || snapshot.matches(found)) {
            remember(snapshot);
            return true;
        }
        if (outcome == Client.Outcome.EXISTS_ON_REPEAT && found != null
                && found.stored.revision != revision) {
            throw new StoreException("a write got no reply, and another Tomcat has written since");
        }
        apply(found, fetched);
        return !isCurrent();
    }

    /** Adds the new ID and deletes the old one, from which nothing is merged. */
    private void rotate(Map<String, Changes.Part> scanned) throws UndecodableException {
        Snapshot snapshot = Snapshot.take(session.getIdInternal(), session, changes, scanned);
        if (item.write(snapshot, true) != Client.Outcome.DONE
                && !snapshot.matches(store.read(snapshot.id))) {
            throw new StoreException("another session has the new ID");
        }
        String oldId = storedId;
        Deadline deadline = new Deadline(manager);
        for (SessionStore.Found old = store.read(oldId); isOurs(old); old = store.read(oldId)) {
            if (old.stored.revision != revision
                    && changes.hasOtherIdentity(changes.decode(old.stored))) {
                break;
            }
            store.markMoved(oldId);
            // If the delete fails, the old ID may be gone, so the user must get the new one.
            storedId = snapshot.id;
            Client.Outcome outcome = store.delete(oldId, old.item.casUnique);
            if (outcome == Client.Outcome.DONE || outcome == Client.Outcome.MISSING_ON_REPEAT) {
                remember(snapshot);
                return;
            }
            storedId = oldId;
            deadline.requireTime();
        }
        // A logout or another login came first, and the new ID must not undo it.
        store.delete(snapshot.id, null);
        state = State.VANISHED;
    }

    /** Returns the value that the session now has, or null if none was fetched or applied. */
    private SessionStore.Found pull() throws UndecodableException {
        Client.Item read = isCurrent() ? item.reread(storedId) : store.get(storedId, null);
        if (read != null && read.value == null) {
            return null;
        }
        SessionStore.Found found = store.parse(storedId, read);
        apply(found, session.usage().fetched(false));
        return isCurrent() && found.stored.revision == revision ? found : null;
    }

    private void apply(SessionStore.Found found, Set<String> fetched) throws UndecodableException {
        turns.overtake();
        if (!isOurs(found)) {
            state = State.VANISHED;
            return;
        }
        // A page may have rotated the ID meanwhile, and somebody else may know the old one.
        if (!found.stored.id.equals(session.getIdInternal())) {
            return;
        }
        boolean isReloaded = state == State.STALE || found.stored.revision != revision;
        if (state == State.STALE) {
            changes.reset(changes.decode(found.stored));
            losses++;
            state = State.CURRENT;
        } else if (isReloaded) {
            merge(changes.decode(found.stored), fetched);
        }
        remember(found);
        if (isReloaded) {
            session.activate();
        }
    }

    private void merge(Map<String, Changes.Part> remote, Set<String> fetched) {
        try {
            manager.countConflicts(changes.merge(remote, fetched));
        } catch (Changes.Conflict conflict) {
            // The running pages fail, but not one that only begins with this read.
            changes.reset(remote);
            losses++;
            lossReason = conflict.getMessage();
            manager.countConflicts(1);
        }
    }

    /** Applications that share a cookie reuse an ID after a logout, but for another session. */
    private boolean isOurs(SessionStore.Found found) {
        long createdMs = session.getCreationTimeInternal();
        return found != null && (storedId == null || found.stored.createdMs == createdMs);
    }

    private void remember(SessionStore.Found found) {
        storedId = found.stored.id;
        revision = found.stored.revision;
        item.remember(found);
        session.restoreTimes(found.stored.createdMs, found.stored.accessedMs);
    }

    private void remember(Snapshot saved) {
        changes.markSaved(saved.parts);
        storedId = saved.id;
        revision = saved.revision;
    }

    private void refresh(SessionStore.Found found) {
        try {
            if (found != null) {
                item.refresh(found);
            }
        } catch (StoreException error) {
            manager.report("the TTL of a session was not refreshed", error);
        }
    }

    /** Idleness counts from the end of a page, which may have outlasted the slack. */
    private void refreshAfterPage() {
        int timeout = session.getMaxInactiveInterval();
        if (item.needsRefresh(timeout) && session.ttl(session.parts()) == Expiry.ttl(timeout)) {
            try {
                refresh(pull());
            } catch (StoreException | UndecodableException error) {
                item.rememberTtl(Expiry.ttl(timeout));
                manager.report("the TTL of a session was not refreshed", error);
            }
        }
    }

    private void becomeStale() {
        losses++;
        lossReason = "an earlier write of this session has failed";
        // No browser learns an ID that was not stored. An old ID keeps its item.
        state = storedId == null ? State.VANISHED : State.STALE;
        if (storedId != null && !isStored()) {
            manager.remove(session);
        }
    }

    private boolean hasEnded() {
        return state == State.VANISHED || state == State.DELETED;
    }

    private enum State { CURRENT, STALE, VANISHED, DELETED }
}
