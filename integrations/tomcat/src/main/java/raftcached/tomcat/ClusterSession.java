package raftcached.tomcat;

import java.security.Principal;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.catalina.authenticator.Constants;
import org.apache.catalina.session.StandardSession;

/** The live session that all pages of one user share on this Tomcat. */
final class ClusterSession extends StandardSession {
    private static final long serialVersionUID = 1L;

    private final transient SessionManager owner;
    private final transient Usage usage = new Usage();
    private final transient Synchronizer synchronizer;
    private final transient SessionLock lock = new SessionLock(this);
    /** The attributes that are {@link Unreadable}, which no page or listener must see. */
    private final transient Map<String, Object> hidden = new ConcurrentHashMap<>();
    /** Whether the cookie has come back, or the session has replaced another or its ID. */
    private transient volatile boolean isEstablished;
    private transient volatile boolean isUnlisted;
    private transient volatile boolean hasOpenedWebSocket;
    /** The listeners of thousands of dropped copies must not each wait for the store. */
    private transient volatile boolean isPassivating;

    ClusterSession(SessionManager owner) {
        super(owner);
        this.owner = owner;
        synchronizer = new Synchronizer(this, owner);
    }

    /** Makes an empty copy of a stored session, without telling any listener. */
    ClusterSession(SessionManager owner, String id) {
        this(owner);
        this.id = id;
        isValid = true;
        markEstablished();
    }

    @Override
    public Object getAttribute(String name) {
        if (synchronizer.isCurrent() && synchronizer.isStored()
                && !synchronizer.turns().isInside()) {
            prepareToFetch(name);
        }
        noteUse(name);
        return super.getAttribute(name);
    }

    @Override
    public void setAttribute(String name, Object value, boolean notify) {
        if (name != null && !Parts.isAttribute(name)) {
            throw new IllegalArgumentException("an attribute's name must not begin with NUL");
        }
        super.setAttribute(name, value, notify);
        hidden.remove(name);
        noteUse(name);
    }

    @Override
    public void removeAttribute(String name, boolean notify) {
        super.removeAttribute(name, notify);
        hidden.keySet().removeIf(key -> key.equals(name));
        noteUse(name);
    }

    @Override
    public void setMaxInactiveInterval(int interval) {
        super.setMaxInactiveInterval(interval);
        noteUse(Parts.TIMEOUT);
    }

    @Override
    public void setId(String newId, boolean notify) {
        if (id != null) {
            markEstablished();
        }
        super.setId(newId, notify);
    }

    /** Ignores local idleness, because the user may be active on another Tomcat. */
    @Override
    public boolean isValid() {
        return isValid;
    }

    /** Never exceeds the idleness on all Tomcats, by which the Manager application logs out. */
    @Override
    public long getIdleTimeInternal() {
        String storedId = synchronizer.storedId();
        return storedId == null
                ? 0 : Math.min(super.getIdleTimeInternal(), owner.store().leastIdleMs(storedId));
    }

    @Override
    public void access() {
        super.access();
        usage.enter();
        Exchange exchange = Exchange.current();
        if (exchange != null) {
            exchange.join(this);
        }
    }

    @Override
    public void passivate() {
        isPassivating = true;
        try {
            super.passivate();
        } finally {
            isPassivating = false;
        }
    }

    @Override
    public void endAccess() {
        try {
            saveUnattended(true);
        } finally {
            usage.leave();
            super.endAccess();
        }
    }

    /** Deletes the item first, so that no listener hears of a logout that has failed. */
    @Override
    public void expire(boolean notify) {
        try {
            synchronizer.delete();
        } catch (StoreException error) {
            Exchange.failCurrent(error);
            throw error;
        }
        super.expire(notify);
    }

    SessionManager owner() {
        return owner;
    }

    Usage usage() {
        return usage;
    }

    Synchronizer synchronizer() {
        return synchronizer;
    }

    boolean isEstablished() {
        return isEstablished;
    }

    void markEstablished() {
        isEstablished = true;
        thisAccessedTime = System.currentTimeMillis();
    }

    void markWebSocket() {
        hasOpenedWebSocket = true;
    }

    /** A WebSocket needs its copy, through which it learns of a logout on another Tomcat. */
    boolean isDroppable() {
        return usage.pages() == 0 && synchronizer.isStored() && !hasOpenedWebSocket;
    }

    /** Saves changes for which no response may be waiting, and tells whether that succeeded. */
    boolean saveUnattended(boolean isEndOfPage) {
        try {
            if (synchronizer.isCurrent()) {
                synchronizer.save(synchronizer.losses(), isEndOfPage);
            }
            return true;
        } catch (StoreException error) {
            owner.report("changes outside a page were not saved", error);
            return false;
        } finally {
            expireIfVanished();
        }
    }

    /** Returns the user in {@link UserSessions}, or null. */
    String user() {
        Object user = attributes.get(UserSessions.ATTRIBUTE);
        return user instanceof String ? (String) user : null;
    }

    /** Mends the list of the user's sessions after a write. A failure fails only a login. */
    void keepListed(boolean isLogin) {
        String user = user();
        if (user == null || !synchronizer.isCurrent() || !synchronizer.isStored()) {
            return;
        }
        try {
            if (synchronizer.item().takeWritten() || isUnlisted) {
                isUnlisted = true;
                owner.userSessions().list(user, id, Expiry.ttl(maxInactiveInterval));
                isUnlisted = false;
            }
        } catch (StoreException error) {
            if (isLogin) {
                throw error;
            }
            owner.report("the list of a user's sessions was not checked", error);
        }
    }

    /** Tells the listeners. The caller holds no lock, because listeners take the application's. */
    void expireIfVanished() {
        if (!synchronizer.hasVanished() || !isValid) {
            return;
        }
        // After a rotation the session lives on, and a listener might destroy what it still needs.
        boolean hasMoved = hasMoved();
        if (hasMoved) {
            WebSockets.close(this);
        }
        super.expire(!hasMoved);
    }

    void restoreTimes(long createdMs, long accessedMs) {
        creationTime = createdMs;
        lastAccessedTime = Math.max(lastAccessedTime, accessedMs);
    }

    /** Returns the TTL in seconds with which these parts are stored. */
    long ttl(Map<String, Object> parts) {
        long full = Expiry.ttl((Integer) parts.get(Parts.TIMEOUT));
        int brief = owner.getNewSessionTimeout();
        if (brief == 0 || isEstablished || Parts.hasIdentity(parts)) {
            return full;
        }
        return full == Expiry.NEVER ? brief : Math.min(brief, full);
    }

    /** Returns a part's digest, or null if it stays on this Tomcat. The outline may be null. */
    Long digest(String name, Object value, Outline outline) {
        boolean isExcluded = Parts.isSerialized(name, value)
                && (exclude(name, value) || owner.isLocalAttribute(name));
        return isExcluded ? null : owner.codec().digest(name, value, outline);
    }

    Map<String, Object> parts() {
        Map<String, Object> parts = new HashMap<>(hidden);
        parts.putAll(attributes);
        parts.put(Parts.AUTH_TYPE, authType);
        parts.put(Parts.PRINCIPAL, principal);
        parts.put(Parts.TIMEOUT, maxInactiveInterval);
        parts.put(Parts.SAVED_REQUEST, notes.get(Constants.FORM_REQUEST_NOTE));
        parts.put(Parts.LOGIN_ID, notes.get(Constants.SESSION_ID_NOTE));
        parts.values().removeIf(Objects::isNull);
        return parts;
    }

    /** Replaces a part without telling listeners, unless a page has just set it. Null is none. */
    void replacePart(String name, Object seen, Object value) {
        switch (name) {
            case Parts.AUTH_TYPE:
                authType = authType == seen ? (String) value : authType;
                break;
            case Parts.PRINCIPAL:
                principal = principal == seen ? (Principal) value : principal;
                break;
            case Parts.TIMEOUT:
                if (seen.equals(maxInactiveInterval)) {
                    maxInactiveInterval = (Integer) value;
                }
                break;
            case Parts.SAVED_REQUEST:
                replace(notes, Constants.FORM_REQUEST_NOTE, seen, value);
                break;
            case Parts.LOGIN_ID:
                replace(notes, Constants.SESSION_ID_NOTE, seen, value);
                break;
            default:
                boolean hides = value instanceof Unreadable;
                hidden.compute(name, (key, present) -> hides ? value : null);
                replace(attributes, name, seen instanceof Unreadable ? null : seen,
                        hides ? null : value);
        }
    }

    private static void replace(Map<String, Object> map, String name, Object seen, Object value) {
        map.compute(name, (key, present) -> present == seen ? value : present);
    }

    private boolean hasMoved() {
        String storedId = synchronizer.storedId();
        try {
            return storedId != null && owner.store().hasMoved(storedId);
        } catch (StoreException error) {
            owner.report("a session that may have changed its ID counts as ended", error);
            return false;
        }
    }

    /** Makes sure that the caller gets the latest object, which it may change in place. */
    private void prepareToFetch(String name) {
        Exchange exchange = Exchange.current();
        if (exchange != null && exchange.hasJoined(this)) {
            Object value = super.getAttribute(name);
            // Nearly every page fetches the login, and few change it.
            if (value != null && !Parts.isImmutable(value) && !Parts.IDENTITY.contains(name)
                    && owner.getLockTimeout() > 0) {
                exchange.hold(lock);
            }
        } else if (usage.pages() == 0 && !isPassivating) {
            synchronizer.item().throttle(synchronizer::catchUp);
        }
    }

    private void noteUse(String name) {
        if (name == null || id == null) {
            return;
        }
        usage.noteFetched(name);
        Exchange exchange = Exchange.current();
        if (exchange == null || !exchange.hasJoined(this)) {
            owner.copies().saveLater(this);
        }
    }
}
