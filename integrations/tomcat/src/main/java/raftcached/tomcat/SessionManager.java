package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.catalina.Context;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.LifecycleState;
import org.apache.catalina.Session;
import org.apache.catalina.session.StandardSession;
import org.apache.catalina.util.ContextName;
import org.apache.juli.logging.Log;
import org.apache.juli.logging.LogFactory;

/**
 * Keeps the sessions of one application in raftcached. In {@code context.xml}:
 *
 * <pre>{@code
 * <Manager className="raftcached.tomcat.SessionManager" address="127.0.0.1:11211"/>
 * }</pre>
 */
public final class SessionManager extends ManagerOptions {
    private static final long LOG_INTERVAL_NS = SECONDS.toNanos(1);

    private final Log log = LogFactory.getLog(SessionManager.class);
    private final Map<String, Long> loggedAtNs = new ConcurrentHashMap<>();
    private final AtomicLong conflicts = new AtomicLong();
    private final AtomicLong failures = new AtomicLong();
    private final LocalCopies copies = new LocalCopies(this);
    private final List<PipelineValve> valves = new ArrayList<>();
    private final UserSessions userSessions = new UserSessions(this);
    private volatile boolean hasTestedConnection;
    private volatile SessionStore store;
    private volatile ObjectCodec codec;

    /** Creates a manager for the agent at 127.0.0.1:11211. */
    public SessionManager() {
    }

    @Override
    public String getName() {
        return "raftcached";
    }

    /** Returns how many changes have met an overlapping change on another Tomcat. */
    public long getConflicts() {
        return conflicts.get();
    }

    /** Returns how many pages, refreshes and background tasks have failed in the store. */
    public long getFailures() {
        return failures.get();
    }

    /** Returns the means to find and end the sessions of a user. */
    public UserSessions userSessions() {
        return userSessions;
    }

    /** Returns null if the cluster answers a read, or else the reason. */
    public String testConnection() {
        if (!getState().isAvailable()) {
            return "the session manager is not running";
        }
        try {
            store.missing(Collections.singleton("test"));
            return null;
        } catch (StoreException error) {
            return error.getMessage();
        }
    }

    /**
     * Returns the session as the cluster has it now, or as the running request has read it.
     *
     * @throws StoreException if the cluster cannot tell whether the session exists
     */
    @Override
    public Session findSession(String id) {
        if (store == null || !store.accepts(id)) {
            return null;
        }
        Exchange exchange = Exchange.current();
        return exchange == null ? lookUp(id) : exchange.find(this, id);
    }

    @Override
    public Session createSession(String wantedId) {
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.showsErrorPage()) {
            return super.createSession(null);
        }
        Session hidden = exchange == null ? null : findSession(exchange.reveal());
        if (hidden != null) {
            return hidden;
        }
        copies.makeRoom();
        // Applications that share a cookie ask for its ID, which may have an undecodable item.
        boolean isTaken = store.accepts(wantedId)
                && store.missing(Collections.singleton(wantedId)).isEmpty();
        ClusterSession session = isTaken ? lookUp(wantedId) : null;
        if (session == null) {
            boolean isFree = store.accepts(wantedId) && !isTaken;
            session = (ClusterSession) super.createSession(isFree ? wantedId : null);
            if (isFree || exchange != null && exchange.hasEstablishedSession()) {
                session.markEstablished();
            }
        }
        return session;
    }

    /** Forgets the local copy only, because Tomcat also calls this to change an ID. */
    @Override
    public void remove(Session session, boolean isExpired) {
        String id = session.getIdInternal();
        // An application may still hold a dropped copy, whose ID another copy has by now.
        if (id != null && sessions.get(id) == session) {
            super.remove(session, isExpired);
        }
    }

    @Override
    public void backgroundProcess() {
        if (getState().isAvailable()) {
            if (!hasTestedConnection) {
                hasTestedConnection = true;
                logConnectionTest();
            }
            copies.saveAll();
            copies.makeRoom();
            super.backgroundProcess();
        }
    }

    @Override
    public void processExpires() {
        try {
            copies.expireMissing();
        } catch (StoreException error) {
            report("the search for ended sessions is postponed", error);
        }
    }

    @Override
    public void load() {
        // Each session is loaded by its next request.
    }

    @Override
    public void unload() {
        copies.dropAll();
    }

    @Override
    protected StandardSession getNewSession() {
        return new ClusterSession(this);
    }

    @Override
    protected String generateSessionId() {
        String[] idAndRoute = super.generateSessionId().split("\\.", 2);
        if (getMsmNodeId() != null) {
            idAndRoute[0] += "-" + getMsmNodeId();
        }
        return String.join(".", idAndRoute);
    }

    @Override
    protected void startInternal() throws LifecycleException {
        super.startInternal();
        ResponseGate.requireSupport();
        Exchange.requireSupport();
        try {
            store = openStore();
            store.key(generateSessionId());
            codec = new ObjectCodec(getSessionAttributeValueClassNameFilter());
            valves.add(new SessionValve(this));
            valves.add(new SessionValve.AfterAuthenticator(getContext()));
        } catch (IllegalArgumentException | StoreException error) {
            throw new LifecycleException(error.getMessage(), error);
        }
        valves.forEach(PipelineValve::install);
        log.info("sessions of " + application() + " are stored in raftcached at " + getAddress()
                + ", with the keys " + getKeyPrefix() + "ID");
        setState(LifecycleState.STARTING);
    }

    @Override
    protected void stopInternal() throws LifecycleException {
        setState(LifecycleState.STOPPING);
        valves.forEach(PipelineValve::uninstall);
        valves.clear();
        if (store != null) {
            unload();
            store.close();
        }
        super.stopInternal();
    }

    SessionStore store() {
        return store;
    }

    ObjectCodec codec() {
        return codec;
    }

    LocalCopies copies() {
        return copies;
    }

    ClassLoader classLoader() {
        return getContext().getLoader() == null
                ? getContext().getParentClassLoader() : getContext().getLoader().getClassLoader();
    }

    void countConflicts(int count) {
        conflicts.addAndGet(count);
    }

    /** Counts a failure. Each effect is logged once a second, because an outage fails all pages. */
    void report(String effect, Exception cause) {
        long count = failures.incrementAndGet();
        long now = System.nanoTime();
        if (loggedAtNs.merge(effect, now, (last, next) ->
                next - last < LOG_INTERVAL_NS ? last : next) == now) {
            log.warn(effect + ": " + cause.getMessage() + " (application " + application()
                    + ", failure " + count + ")");
        }
    }

    /** Asks the cluster for a session. */
    ClusterSession lookUp(String id) {
        ClusterSession copy = (ClusterSession) sessions.get(id);
        try {
            if (copy == null) {
                return loadCopy(id);
            }
            copy.markEstablished();
            if (copy.synchronizer().revalidate(id)) {
                return copy;
            }
            copy.expireIfVanished();
            sessions.remove(id, copy);
            // The ID may belong to a later session, or to one whose rotation is not yet stored.
            return loadCopy(id);
        } catch (UndecodableException error) {
            report("an undecodable session is left in place, and its user gets a new one", error);
            return null;
        }
    }

    /** Makes a loaded copy the live one, and returns it, or the copy that was there first. */
    ClusterSession publish(ClusterSession copy) {
        Session first = sessions.putIfAbsent(copy.getIdInternal(), copy);
        return first == null ? copy : (ClusterSession) first;
    }

    /** Runs after the start, which must not wait for an agent. */
    private void logConnectionTest() {
        String error = testConnection();
        if (error == null) {
            log.info("raftcached at " + getAddress() + " answers " + application());
        } else {
            log.warn("pages of " + application() + " that need a session will fail: " + error);
        }
    }

    private ClusterSession loadCopy(String id) throws UndecodableException {
        SessionStore.Found found = store.read(id);
        if (found == null || belongsToOtherVersion(found.stored)) {
            return null;
        }
        copies.makeRoom();
        ClusterSession copy = new ClusterSession(this, id);
        // A copy that came first may stem from an earlier read.
        return copy.synchronizer().load(found) == copy ? copy : lookUp(id);
    }

    /** In a parallel deployment, Tomcat sends a request to the version that finds its session. */
    private boolean belongsToOtherVersion(StoredSession stored) {
        Context context = getContext();
        if (stored.isFromMsm() || stored.version.equals(context.getWebappVersion())) {
            return false;
        }
        String name = new ContextName(context.getPath(), stored.version).getName();
        Context other = (Context) context.getParent().findChild(name);
        return other != null && other.getState().isAvailable()
                && other.getManager() instanceof SessionManager;
    }

    private String application() {
        return new ContextName(getContext().getPath(), getContext().getWebappVersion())
                .getDisplayName();
    }
}
