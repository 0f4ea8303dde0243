package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * Finds and ends the sessions of a user on all Tomcats. Each method throws {@link StoreException}
 * if the store fails.
 *
 * <p>A session names its user in an attribute. One item for each user lists the IDs, and every
 * write of a session adds its ID again, so that a lost list mends itself.
 */
public final class UserSessions {
    static final String ATTRIBUTE = "raftcached.user";
    /** Each conflict means that another login of the same user has succeeded. */
    private static final int ATTEMPTS_MAX = 100;
    /** Each addition looks for ended sessions among this many of the oldest. */
    private static final int PRUNED_MAX = 100;

    private final SessionManager manager;

    UserSessions(SessionManager manager) {
        this.manager = manager;
    }

    /** Assigns a session to a user, or to nobody if that is null. Its page stores this. */
    public void assign(String id, String user) {
        ClusterSession session = (ClusterSession) manager.findSession(id);
        if (session != null && session.isValid()) {
            session.setAttribute(ATTRIBUTE, user);
            if (Exchange.current() != null) {
                Exchange.current().markLogin();
            }
        }
    }

    /** Returns the user of a session, or null. */
    public String userOf(String id) {
        ClusterSession session = (ClusterSession) manager.findSession(id);
        return session == null ? null : session.user();
    }

    /** Returns the IDs of a user's sessions, each with its last stored use in Unix milliseconds. */
    public Map<String, Long> find(String user) {
        Long stamp = manager.codec().digest(ATTRIBUTE, user, null);
        Map<String, Long> sessions = new LinkedHashMap<>();
        for (String id : parse(manager.store().getList(user))) {
            try {
                SessionStore.Found found = manager.store().read(id);
                if (found != null && stamp.equals(found.stored.stamps.get(ATTRIBUTE))) {
                    sessions.put(id, found.stored.accessedMs);
                }
            } catch (UndecodableException error) {
                manager.report("a user's list names an undecodable session", error);
            }
        }
        return sessions;
    }

    /** Logs a session out on all Tomcats, even one that this version cannot read. */
    public void end(String id) {
        ClusterSession session = (ClusterSession) manager.findSession(id);
        if (session != null) {
            session.expire();
        } else if (manager.store().accepts(id)) {
            manager.store().delete(id, null);
        }
    }

    /** Makes sure that a user's list has a stored session, and outlasts its TTL in seconds. */
    void list(String user, String id, long ttl) {
        SessionStore store = manager.store();
        for (int attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
            Client.Item list = store.getList(user);
            List<String> ids = parse(list);
            boolean outlasts = list != null
                    && (list.ttl == Expiry.NEVER || ttl != Expiry.NEVER && list.ttl >= ttl);
            if (outlasts && ids.contains(id)) {
                return;
            }
            if (!ids.isEmpty()) {
                ids.removeAll(store.missing(ids.subList(0, Math.min(ids.size(), PRUNED_MAX))));
            }
            // Sessions in use move to the end, so that ended ones reach the beginning.
            ids.remove(id);
            ids.add(id);
            long longer = ttl == Expiry.NEVER ? ttl : Math.min(2 * ttl, Integer.MAX_VALUE);
            byte[] value = String.join(" ", ids).getBytes(UTF_8);
            Client.Outcome outcome =
                    store.writeList(user, value, outlasts ? list.ttl : longer, list);
            if (outcome == Client.Outcome.DONE) {
                return;
            }
            if (outcome == Client.Outcome.TOO_LARGE) {
                throw new StoreException(ids.size() + " sessions of one user exceed an item");
            }
        }
        throw new StoreException("other logins of the same user kept writing first");
    }

    private List<String> parse(Client.Item list) {
        String text = list == null ? "" : new String(list.value, UTF_8);
        List<String> ids = new ArrayList<>(Arrays.asList(text.split(" ")));
        ids.removeIf(id -> !manager.store().accepts(id));
        return ids;
    }
}
