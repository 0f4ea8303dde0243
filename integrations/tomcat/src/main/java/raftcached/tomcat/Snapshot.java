package raftcached.tomcat;

import java.io.IOException;
import java.security.SecureRandom;
import java.util.HashMap;
import java.util.Map;

/** A live session as one write stores it. */
final class Snapshot {
    private static final int ATTEMPTS_MAX = 8;
    private static final SecureRandom REVISIONS = new SecureRandom();

    final String id;
    final long revision = REVISIONS.nextLong();
    final Map<String, Changes.Part> parts;
    final long ttl;
    final byte[] value;

    private Snapshot(String id, ClusterSession session, Map<String, Changes.Part> parts) {
        this.id = id;
        this.parts = parts;
        SessionManager manager = session.owner();
        StoredSession stored = new StoredSession();
        stored.id = id;
        stored.revision = revision;
        stored.version = manager.getContext().getWebappVersion();
        stored.createdMs = session.getCreationTimeInternal();
        stored.accessedMs = System.currentTimeMillis();
        Map<String, Object> values = new HashMap<>();
        for (Changes.Part part : parts.values()) {
            if (part.stamp != null) {
                values.put(part.name, part.value);
                stored.stamps.put(part.name, part.stamp);
            }
        }
        ttl = session.ttl(values);
        try {
            manager.codec().encode(values, manager.getMsmCompatible(), stored);
            value = stored.encode();
        } catch (IOException error) {
            throw new StoreException("cannot serialize the session", error);
        }
    }

    /**
     * Serializes a session that other pages may be changing. A {@code HashMap} then gives a torn
     * stream without an exception, so parts that never hold still must prove to be decodable.
     */
    static Snapshot take(String id, ClusterSession session, Changes changes) {
        for (int attempt = 1;; attempt++) {
            Snapshot snapshot = new Snapshot(id, session, changes.capture());
            if (changes.areUnchanged(snapshot.parts)) {
                return snapshot;
            }
            try {
                if (attempt > 1) {
                    session.owner().codec().decode(StoredSession.parse(snapshot.value));
                    return snapshot;
                }
            } catch (UndecodableException error) {
                if (attempt == ATTEMPTS_MAX) {
                    throw new StoreException("attributes keep changing during the save", error);
                }
            }
        }
    }

    boolean matches(SessionStore.Found found) {
        return found != null && found.stored.revision == revision;
    }
}
