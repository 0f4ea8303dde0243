package raftcached.tomcat;

import java.io.IOException;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A live session as one write stores it. */
final class Snapshot {
    private static final int ATTEMPTS_MAX = 8;
    private static final SecureRandom REVISIONS = new SecureRandom();

    final String id;
    final long revision = REVISIONS.nextLong();
    final Map<String, Changes.Part> parts;
    final int timeout;
    final long ttl;
    final byte[] value;
    final String casUnique;
    private final byte[] attributes;
    private final Outline outline = new Outline();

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
            manager.codec().encode(values, manager.getMsmCompatible(), stored, outline);
            value = stored.encode();
        } catch (IOException error) {
            throw new StoreException("cannot serialize the session", error);
        }
        attributes = stored.attributes;
        timeout = stored.timeout;
        casUnique = stored.casUnique();
    }

    /**
     * Serializes a session that other pages may be changing. A {@code HashMap} then gives a torn
     * stream without an exception, so parts that never hold still must prove to be decodable.
     *
     * <p>The stream is intact if it has the outline of the digests, or else if a second one equals
     * it. Beside another page the digests are taken again, because that page could undo a change
     * that only the stream has seen, and would then find nothing to save.
     */
    static Snapshot take(String id, ClusterSession session, Changes changes,
            Map<String, Changes.Part> scanned) {
        for (int attempt = 1;; attempt++) {
            Snapshot snapshot = of(
                    id, session, changes.complete(attempt == 1 ? scanned : Collections.emptyMap()));
            boolean isIntact = snapshot.hasOutlineOfDigests() || Arrays.equals(
                    snapshot.attributes, of(id, session, snapshot.parts).attributes);
            boolean isAlone = session.usage().isAlone();
            if (isIntact && changes.areUnchanged(
                    snapshot.parts, name -> !isAlone || !Parts.isAttribute(name))) {
                return snapshot;
            }
            try {
                if (attempt > 1) {
                    session.owner().codec().requireIntact(snapshot.attributes);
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

    private static Snapshot of(String id, ClusterSession session, Map<String, Changes.Part> parts) {
        return session.synchronizer().turns().serialize(() -> new Snapshot(id, session, parts));
    }

    private boolean hasOutlineOfDigests() {
        List<Outline> outlines = new ArrayList<>();
        // No digest has covered the count, the names, or the immutable values that are unchanged.
        Outline rest = new Outline();
        int count = 0;
        for (Changes.Part part : parts.values()) {
            if (part.stamp != null && Parts.isSerialized(part.name, part.value)) {
                count++;
                rest.addObject(part.name);
                if (part.outline == null) {
                    rest.addObject(part.value);
                } else {
                    outlines.add(part.outline);
                }
            }
        }
        rest.addObject(count);
        outlines.add(rest);
        return outline.isUnionOf(outlines);
    }
}
