package raftcached.tomcat;

import java.lang.reflect.Method;

/** Tomcat's WebSockets, which it closes when their login ends. */
final class WebSockets {
    private static final String LISTENER = "org.apache.tomcat.websocket.server.WsSessionListener";

    private WebSockets() {
    }

    /** Closes those of a session whose ID has changed, because its logout would go unnoticed. */
    static void close(ClusterSession session) {
        for (Object listener : session.owner().getContext().getApplicationLifecycleListeners()) {
            if (listener.getClass().getName().equals(LISTENER)) {
                for (Method method : listener.getClass().getDeclaredMethods()) {
                    if (method.getName().equals("sessionDestroyed")) {
                        tell(listener, method, session);
                    }
                }
            }
        }
    }

    /** Names no servlet type, because their package varies. */
    private static void tell(Object listener, Method method, ClusterSession session) {
        try {
            Class<?> event = method.getParameterTypes()[0];
            method.invoke(listener, event.getConstructors()[0].newInstance(session));
        } catch (ReflectiveOperationException error) {
            session.owner().report("the WebSockets of an old ID stay open", error);
        }
    }
}
