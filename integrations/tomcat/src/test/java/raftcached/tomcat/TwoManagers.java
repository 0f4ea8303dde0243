package raftcached.tomcat;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.function.Consumer;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.Session;
import org.apache.catalina.core.StandardContext;
import org.apache.catalina.core.StandardHost;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;

/** The base of tests in which two managers share a server, without running Tomcats. */
abstract class TwoManagers {
    static final String PREFIX = "sess:localhost:/shop:";

    final FakeServer server = new FakeServer();
    SessionManager one;
    SessionManager other;
    private final List<SessionManager> started = new ArrayList<>();

    @BeforeEach
    void startBoth() throws LifecycleException {
        one = start(manager -> manager.setOperationTimeout(30_000));
        other = start(manager -> manager.setOperationTimeout(30_000));
    }

    @AfterEach
    void stopAll() throws LifecycleException, IOException {
        for (SessionManager manager : started) {
            manager.stop();
        }
        server.close();
    }

    SessionManager start(Consumer<SessionManager> options) throws LifecycleException {
        StandardHost host = new StandardHost();
        host.setName("localhost");
        StandardContext context = new StandardContext();
        context.setPath("/shop");
        context.setParent(host);
        SessionManager manager = new SessionManager();
        manager.setContext(context);
        manager.setAddress(server.address());
        options.accept(manager);
        manager.start();
        started.add(manager);
        return manager;
    }

    /** Stores a new session with one attribute, and returns its ID. */
    static String create(SessionManager manager, String name, Object value) {
        Page page = new Page(manager.createSession(null));
        page.set(name, value).end();
        return page.session.getId();
    }

    static Page open(SessionManager manager, String id) {
        return new Page(manager.findSession(id));
    }

    static Object read(SessionManager manager, String id, String name) {
        Page page = open(manager, id);
        Object value = page.session.getAttribute(name);
        page.end();
        return value;
    }

    /** A request between its lookup and its save. */
    static final class Page {
        final ClusterSession session;
        private final int losses;

        Page(Session found) {
            session = (ClusterSession) found;
            session.access();
            losses = session.synchronizer().losses();
        }

        Page set(String name, Object value) {
            session.setAttribute(name, value);
            return this;
        }

        @SuppressWarnings("unchecked")
        Collection<Object> collection(String name) {
            return (Collection<Object>) session.getAttribute(name);
        }

        void end() {
            try {
                session.synchronizer().save(losses, true);
            } finally {
                session.endAccess();
            }
        }
    }
}
