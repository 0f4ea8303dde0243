package raftcached.tomcat;

import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.Predicate;

/**
 * Finds the parts of a live session that differ from its stored revision, and merges in the
 * revisions of other Tomcats. The caller has one of the {@link Turns}; pages do not.
 *
 * <p>Hash tables change their bytes in a round trip. A local change therefore shows in a digest of
 * the loaded object, and a remote change in a stamp that travels with the part.
 */
final class Changes {
    private static final int DISPLACED_MAX = 64;

    private final ClusterSession session;
    private final Turns turns;
    /** The parts as last loaded or saved. */
    private Map<String, Part> base = new HashMap<>();
    /** Objects that a merge has replaced, while a page may still hold and change them. */
    private final Deque<Part> displaced = new ArrayDeque<>();

    Changes(ClusterSession session, Turns turns) {
        this.session = session;
        this.turns = turns;
    }

    /** Captures the parts for a save. Only fetched and replaced parts are serialized. */
    Map<String, Part> scan(Set<String> fetched) throws Conflict {
        checkDisplaced(fetched);
        return capture(fetched::contains, Collections.emptyMap());
    }

    /** Tells whether there is anything to save. */
    boolean exist(Map<String, Part> scanned) {
        return !changed(scanned).isEmpty();
    }

    /** Takes the digests that a scan has spared, because shared references carry a change on. */
    Map<String, Part> complete(Map<String, Part> scanned) {
        return capture(name -> true, scanned);
    }

    /** Tells whether the captured objects with these names still have their digests. */
    boolean areUnchanged(Map<String, Part> captured, Predicate<String> isSuspect) {
        return captured.values().stream()
                .noneMatch(part -> isSuspect.test(part.name) && hasChangedInPlace(part));
    }

    void markSaved(Map<String, Part> captured) {
        base = new HashMap<>();
        captured.forEach((name, part) -> base.put(name, part.withoutOutline()));
    }

    /** Decodes and describes a revision, before any page can change its values. */
    Map<String, Part> decode(StoredSession stored) throws UndecodableException {
        Map<String, Part> parts = new HashMap<>();
        try {
            session.owner().codec().decode(stored).forEach((name, value) -> {
                Long digest = session.digest(name, value, null);
                if (digest != null) {
                    Long stamp = stored.stamps.getOrDefault(name, digest);
                    parts.put(name, new Part(name, value, digest, stamp, null));
                }
            });
        } catch (StoreException error) {
            throw new UndecodableException(error);
        }
        return parts;
    }

    /** Tells whether another Tomcat has logged a user in or out. */
    boolean hasOtherIdentity(Map<String, Part> remote) {
        return !hasSameIdentity(base, remote);
    }

    /** Drops the local changes. Only the attributes that are never stored remain. */
    void reset(Map<String, Part> remote) {
        boolean isOtherUser = hasOtherIdentity(remote);
        Map<String, Object> live = session.parts();
        Set<String> names = union(live.keySet(), remote.keySet());
        names.removeIf(name ->
                !isOtherUser && !remote.containsKey(name) && staysLocal(name, live.get(name)));
        names.forEach(name -> session.replacePart(name, live.get(name), value(remote.get(name))));
        displaced.clear();
        base = remote;
    }

    /** Applies another Tomcat's revision, and returns the number of changes that are replaced. */
    int merge(Map<String, Part> remote, Set<String> fetched) throws Conflict {
        Map<String, Part> local = capture(fetched::contains, Collections.emptyMap());
        Set<String> ours = changed(local);
        boolean isSameUser = hasSameIdentity(local, remote);
        boolean isLogout = Parts.IDENTITY.stream()
                .anyMatch(name -> ours.contains(name) && user(local.get(name)) == null
                        && user(base.get(name)) != null);
        if (!isSameUser && hasOtherIdentity(remote) && !isLogout) {
            reset(remote);
            return ours.size();
        }
        for (String name : isSameUser ? ours : Collections.<String>emptySet()) {
            Part known = base.get(name);
            // Equal results do not help: two increments of a counter give the same bytes.
            if (known != null && known.value == value(local.get(name))
                    && !isSame(known, remote.get(name))) {
                throw new Conflict(name);
            }
        }
        // Taking every part keeps the references between them, but only if no page holds one.
        boolean takesAll = ours.isEmpty() && session.usage().pages() == 0;
        int lost = 0;
        Map<String, Part> merged = new HashMap<>(remote);
        for (String name : union(local.keySet(), union(remote.keySet(), base.keySet()))) {
            Part mine = local.get(name);
            Part theirs = remote.get(name);
            if (isSame(base.get(name), theirs) && (!takesAll || theirs == null)) {
                merged.compute(name, (key, unused) -> base.get(key));
            } else if (ours.contains(name) || !isSameUser) {
                lost += isSame(mine, theirs) ? 0 : 1;
            } else {
                session.replacePart(name, value(mine), value(theirs));
                // A page may have begun, and fetched the object, during this merge.
                if (mine != null && session.usage().pages() > 0) {
                    displaced.add(mine.withoutOutline());
                }
            }
        }
        while (displaced.size() > DISPLACED_MAX) {
            displaced.remove();
        }
        base = merged;
        return lost;
    }

    private Map<String, Part> capture(Predicate<String> isSuspect, Map<String, Part> scanned) {
        Map<String, Part> parts = new HashMap<>();
        session.parts().forEach((name, value) -> {
            Part fresh = scanned.get(name);
            if (fresh != null && fresh.outline != null && fresh.value == value) {
                parts.put(name, fresh);
                return;
            }
            Part known = base.get(name);
            if (known != null && (Parts.isImmutable(value)
                    ? value.equals(known.value) : value == known.value && !isSuspect.test(name))) {
                parts.put(name, new Part(name, value, known.digest, known.stamp, null));
                return;
            }
            Outline outline = new Outline();
            Long digest = digestLive(name, value, outline);
            boolean isUnchanged = known != null && Objects.equals(digest, known.digest);
            Long stamp = isUnchanged ? known.stamp : digest;
            parts.put(name, new Part(name, value, digest, stamp, outline));
        });
        return parts;
    }

    private Set<String> changed(Map<String, Part> local) {
        Set<String> names = union(local.keySet(), base.keySet());
        names.removeIf(name -> isSame(local.get(name), base.get(name)));
        return names;
    }

    /** Throws if a page has changed an object that another Tomcat's has replaced. */
    private void checkDisplaced(Set<String> fetched) throws Conflict {
        displaced.removeIf(
                part -> !fetched.contains(part.name) && !session.usage().isFetched(part.name));
        for (Part part : displaced) {
            if (hasChangedInPlace(part)) {
                throw new Conflict(part.name);
            }
        }
    }

    private boolean hasChangedInPlace(Part part) {
        return !Parts.isImmutable(part.value)
                && !Objects.equals(part.digest, digestLive(part.name, part.value, null));
    }

    /** Pages share a live object, and may hold its lock. */
    private Long digestLive(String name, Object value, Outline outline) {
        return turns.serialize(() -> session.digest(name, value, outline));
    }

    private boolean staysLocal(String name, Object value) {
        try {
            return digestLive(name, value, null) == null;
        } catch (StoreException error) {
            // An attribute whose serialization fails would fail every later page too.
            return false;
        }
    }

    private static boolean hasSameIdentity(Map<String, Part> one, Map<String, Part> other) {
        return Parts.IDENTITY.stream()
                .allMatch(name -> Objects.equals(user(one.get(name)), user(other.get(name))));
    }

    private static Object user(Part part) {
        return part == null ? null : part.user;
    }

    private static boolean isSame(Part one, Part other) {
        return Objects.equals(one == null ? null : one.stamp, other == null ? null : other.stamp);
    }

    private static Object value(Part part) {
        return part == null ? null : part.value;
    }

    private static Set<String> union(Set<String> one, Set<String> other) {
        Set<String> names = new HashSet<>(one);
        names.addAll(other);
        return names;
    }

    /** An object was changed in place here, and changed by another Tomcat too. */
    static final class Conflict extends Exception {
        private static final long serialVersionUID = 1L;

        Conflict(String name) {
            super("another Tomcat has changed the attribute \"" + name.trim() + "\" meanwhile");
        }
    }

    /** A part at one moment. Digest and stamp are null if it stays on this Tomcat. */
    static final class Part {
        final String name;
        final Object value;
        final Long digest;
        final Long stamp;
        /** The stream of the digest, or null if the digest is an earlier one. */
        final Outline outline;
        /** See {@link Parts#user}. It is fixed here, because the value may change in place. */
        final Object user;

        Part(String name, Object value, Long digest, Long stamp, Outline outline) {
            this(name, value, digest, stamp, outline, Parts.user(name, value, stamp));
        }

        private Part(String name, Object value, Long digest, Long stamp, Outline outline,
                Object user) {
            this.name = name;
            this.value = value;
            this.digest = digest;
            this.stamp = stamp;
            this.outline = outline;
            this.user = user;
        }

        /** Returns a copy to keep, because an outline holds on to every object in it. */
        Part withoutOutline() {
            return new Part(name, value, digest, stamp, null, user);
        }
    }
}
