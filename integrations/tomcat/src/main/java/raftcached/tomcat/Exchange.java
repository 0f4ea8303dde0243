package raftcached.tomcat;

import java.io.IOException;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.connector.Request;
import org.apache.catalina.util.SessionConfig;

/**
 * The sessions of one request, and what their fate means for its response.
 *
 * <p>The exchange is a note of the request, so that async work on any thread reaches it. The
 * thread-local spares repeated reads, and adds the sessions of other contexts.
 */
final class Exchange {
    private static final String NOTE = Exchange.class.getName();
    private static final ThreadLocal<Exchange> CURRENT = new ThreadLocal<>();
    /** The getter of this field would look the session up. */
    private static final HiddenField SESSION = new HiddenField(Request.class, "session");
    private static final int SWITCHING_PROTOCOLS = 101;
    /** Balancers repeat a request after this status, so the page must not have begun. */
    private static final int NOT_BEGUN = 503;
    private static final int FAILED = 500;

    private final SessionManager manager;
    private final Request request;
    private final ResponseGate gate;
    /** Each session, with its count of losses when this request began to use it. */
    private final Map<ClusterSession, Integer> joined = new ConcurrentHashMap<>();
    private final Map<SessionManager, String> misses = new ConcurrentHashMap<>();
    private final Set<SessionLock> locks = ConcurrentHashMap.newKeySet();
    private volatile ClusterSession requested;
    private volatile String hiddenId;
    private volatile boolean isStaticFile;
    private volatile boolean isLogin;
    private volatile StoreException failure;
    private volatile int failureStatus = FAILED;

    Exchange(SessionManager manager, Request request) {
        this.manager = manager;
        this.request = request;
        request.setNote(NOTE, this);
        gate = new ResponseGate(this, request);
    }

    static void requireSupport() throws LifecycleException {
        SESSION.require();
    }

    static Exchange of(Request request) {
        return (Exchange) request.getNote(NOTE);
    }

    static Exchange current() {
        return CURRENT.get();
    }

    /** Returns the exchange that was current before. */
    static Exchange setCurrent(Exchange exchange) {
        Exchange outer = CURRENT.get();
        CURRENT.set(exchange);
        return outer;
    }

    /** Fails the running page, even if the application catches the exception. */
    static void failCurrent(StoreException error) {
        if (current() != null) {
            current().fail(error);
        }
    }

    void preload() throws IOException {
        failureStatus = NOT_BEGUN;
        try {
            requested = (ClusterSession) request.getSessionInternal(false);
            failureStatus = FAILED;
        } catch (StoreException error) {
            request.getResponse().sendError(NOT_BEGUN);
        }
    }

    /** Answers lookups with a miss for now, because the authenticator makes one for every file. */
    void hide() {
        isStaticFile = true;
        hiddenId = request.getRequestedSessionId();
    }

    /** Returns the ID that was hidden, or null. */
    String reveal() {
        String id = hiddenId;
        hiddenId = null;
        return id;
    }

    ClusterSession find(SessionManager owner, String id) {
        for (ClusterSession session : joined.keySet()) {
            if (session.owner() == owner && id.equals(session.getIdInternal())
                    && session.isValid()) {
                return session;
            }
        }
        if (showsErrorPage()) {
            return null;
        }
        if (failure != null) {
            throw failure;
        }
        if (owner == manager && id.equals(hiddenId) || id.equals(misses.get(owner))) {
            return null;
        }
        try {
            ClusterSession session = owner.lookUp(id);
            if (session == null) {
                misses.put(owner, id);
            }
            return session;
        } catch (StoreException error) {
            fail(error);
            throw error;
        }
    }

    /** An error page runs without the session. One that it creates is neither saved nor sent. */
    boolean showsErrorPage() {
        return failure != null && request.getResponse().isError();
    }

    void join(ClusterSession session) {
        joined.putIfAbsent(session, session.synchronizer().losses());
    }

    /** Makes the page fail unless its session gets into its user's list. */
    void markLogin() {
        isLogin = true;
    }

    void hold(SessionLock lock) {
        if (locks.add(lock)) {
            lock.enter();
        }
    }

    /** Releases the locks when Tomcat's thread leaves, because async work may wait for hours. */
    void releaseLocks() {
        if (locks.isEmpty()) {
            return;
        }
        try {
            if (request.isAsync()) {
                save(false);
            }
        } finally {
            locks.forEach(SessionLock::leave);
            locks.clear();
        }
    }

    boolean hasJoined(ClusterSession session) {
        return joined.containsKey(session);
    }

    boolean hasEstablishedSession() {
        return joined.keySet().stream().anyMatch(ClusterSession::isEstablished);
    }

    /** Saves the sessions, and returns the status of a failure, or 0. */
    int save(boolean isEndOfPage) {
        Object own = SESSION.get(request);
        if (own instanceof ClusterSession) {
            join((ClusterSession) own);
        }
        try {
            if (failure == null) {
                joined.forEach((session, losses) -> {
                    // The session of another context has been left, and may have other pages.
                    session.synchronizer().save(losses, isEndOfPage && session == own);
                    session.keepListed(isLogin);
                });
            }
        } catch (StoreException error) {
            fail(error);
        }
        if (failure == null) {
            return 0;
        }
        joined.keySet().forEach(session -> session.synchronizer().abandonNewId());
        return failureStatus;
    }

    void finish() {
        gate.onEndOfPage();
        if (request.getResponse().getStatus() == SWITCHING_PROTOCOLS) {
            joined.keySet().forEach(ClusterSession::markWebSocket);
        }
        if (failure != null || isStaticFile) {
            // The access log may look the session up again, where nothing catches an exception.
            request.setRequestedSessionId(null);
        }
    }

    /** Tells whether the response may have this {@code Set-Cookie} header. */
    boolean allowsCookie(String header) {
        String name = SessionConfig.getSessionCookieName(manager.getContext()) + "=";
        if (failure != null) {
            // Once a rotation has reached the old item, only the new ID is sure to work.
            return requested != null && requested.synchronizer().isStored()
                    && header.startsWith(name + requested.getIdInternal());
        }
        // The browser may have the cookie of a newer login by now.
        return !header.startsWith(name)
                || requested == null || !requested.synchronizer().hasVanished();
    }

    private void fail(StoreException error) {
        if (failure == null) {
            failure = error;
            manager.report(request.getResponse().isCommitted()
                    ? "a page failed after its headers were sent"
                    : "a page failed with status " + failureStatus, error);
        }
    }
}
