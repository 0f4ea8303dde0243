package raftcached.tomcat;

import java.io.IOException;
import java.util.Arrays;
import java.util.regex.Pattern;
import org.apache.catalina.Context;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.tomcat.util.descriptor.web.LoginConfig;

/**
 * Loads the session before a page, and saves it afterwards. The valve is on the host, because
 * error pages run outside the pipeline of their context.
 */
final class SessionValve extends PipelineValve {
    private final SessionManager manager;
    private final Context context;
    private final Pattern staticFiles;
    /** Null before the first request, because listeners are added until the start has ended. */
    private volatile Boolean hasRequestListener;

    SessionValve(SessionManager manager) {
        super(manager.getContext().getParent());
        this.manager = manager;
        context = manager.getContext();
        staticFiles = Pattern.compile(manager.getStaticFiles());
    }

    @Override
    public void invoke(Request request, Response response) throws IOException {
        if (request.getContext() != context) {
            invokeNext(request, response);
            return;
        }
        // Async dispatches and rewritten requests pass here again.
        Exchange exchange = Exchange.of(request);
        if (exchange == null) {
            exchange = new Exchange(manager, request);
        }
        Exchange outer = Exchange.setCurrent(exchange);
        try {
            exchange.reveal();
            if (!request.isAsync() && request.getRequestedSessionId() != null) {
                if (isStaticFile(request)) {
                    exchange.hide();
                } else {
                    exchange.preload();
                }
            }
            invokeNext(request, response);
        } finally {
            try {
                if (!request.isAsync() && outer != exchange) {
                    exchange.finish();
                }
            } finally {
                Exchange.setCurrent(outer);
                if (outer != exchange) {
                    exchange.releaseLocks();
                }
            }
        }
    }

    private boolean isStaticFile(Request request) {
        String path = request.getRequestPathMB().toString();
        if (path == null || path.isEmpty() || !staticFiles.matcher(path).matches()) {
            return false;
        }
        // A servlet that draws /avatar.png needs the principal that the authenticator looks up.
        LoginConfig login = context.getLoginConfig();
        boolean hasLogin = login != null && login.getAuthMethod() != null
                && !login.getAuthMethod().equals("NONE");
        // Request listeners, such as CDI's, run before the authenticator and remember a miss.
        boolean mayHide = !hasLogin && !hasRequestListener();
        return (mayHide || context.getResources().getResource(path).isFile())
                && context.getRealm().findSecurityConstraints(request, context) == null;
    }

    private boolean hasRequestListener() {
        if (hasRequestListener == null) {
            hasRequestListener = Arrays.stream(context.getApplicationEventListeners())
                    .flatMap(listener -> Arrays.stream(listener.getClass().getMethods()))
                    .anyMatch(method -> method.getName().equals("requestInitialized"));
        }
        return hasRequestListener;
    }

    /** Lets filters and servlets see the session that a static file hides from Tomcat itself. */
    static final class AfterAuthenticator extends PipelineValve {
        AfterAuthenticator(Context context) {
            super(context);
        }

        @Override
        public void invoke(Request request, Response response) {
            Exchange exchange = Exchange.of(request);
            if (exchange != null) {
                exchange.reveal();
            }
            invokeNext(request, response);
        }
    }
}
