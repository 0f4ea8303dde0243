import java.io.File;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import javax.management.ObjectName;
import javax.servlet.AsyncContext;
import javax.servlet.DispatcherType;
import javax.servlet.ServletException;
import javax.servlet.http.Cookie;
import javax.servlet.http.HttpServlet;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import javax.servlet.http.HttpSession;
import javax.servlet.http.HttpSessionActivationListener;
import javax.servlet.http.HttpSessionEvent;
import javax.servlet.http.HttpSessionListener;

/** Runs the steps in its path, as in {@code /do/set:colour:red/wait/get:colour}. */
public class Shop extends HttpServlet implements HttpSessionListener {
    private static final Map<String, String> EVENTS = new ConcurrentHashMap<>();
    private static final AtomicInteger SERIALIZATIONS = new AtomicInteger();
    private static volatile HttpSession kept;

    @Override
    public void sessionCreated(HttpSessionEvent event) {
        EVENTS.merge(event.getSession().getId(), "created ", String::concat);
    }

    @Override
    public void sessionDestroyed(HttpSessionEvent event) {
        EVENTS.merge(event.getSession().getId(), "destroyed ", String::concat);
    }

    @Override
    protected void service(HttpServletRequest request, HttpServletResponse response)
            throws ServletException {
        if (request.getDispatcherType() == DispatcherType.REQUEST) {
            response.setContentType("text/plain");
        }
        new Page(request, response).run(request.getPathInfo().substring(1));
    }

    /** A class that only the application's loader knows. */
    static class Cart extends ArrayList<String> {
    }

    /** The state of a page's components, as JSF or Vaadin keep it. */
    static class View implements Serializable {
        private final Map<String, Object[]> components = new HashMap<>();
        private int clicks;

        View(int count) {
            Random random = new Random(count);
            for (int row = 0; row < count; row++) {
                List<String> styles = new ArrayList<>(List.of("cell", "row-" + row % 2));
                components.put("form:orders:" + row + ":price",
                        new Object[] {"Article " + random.nextInt(100_000), row, true, styles});
            }
        }

        private void writeObject(ObjectOutputStream out) throws IOException {
            SERIALIZATIONS.incrementAndGet();
            out.defaultWriteObject();
        }
    }

    /** Tests change its version in the class file of one Tomcat. */
    static class Coupon implements Serializable {
        private static final long serialVersionUID = 0x1122334455667788L;
    }

    static class Witness implements HttpSessionActivationListener, Serializable {
        @Override
        public void sessionDidActivate(HttpSessionEvent event) {
            EVENTS.merge(event.getSession().getId(), "activated ", String::concat);
        }
    }

    private record Page(HttpServletRequest request, HttpServletResponse response) {
        void run(String steps) throws ServletException {
            String[] firstAndRest = (steps + "/").split("/", 2);
            String rest = firstAndRest[1];
            try {
                switch (firstAndRest[0]) {
                    case "" -> { }
                    case "forward" ->
                        request.getRequestDispatcher("/do/" + rest).forward(request, response);
                    case "cross" -> request.getServletContext().getContext("/other")
                        .getRequestDispatcher("/do/" + rest).forward(request, response);
                    case "dispatch" -> request.startAsync().dispatch("/do/" + rest);
                    case "async" -> runOnOtherThread(rest);
                    default -> {
                        useSession(Arrays.copyOf(firstAndRest[0].split(":"), 3));
                        run(rest);
                    }
                }
            } catch (Exception error) {
                throw new ServletException(error);
            }
        }

        private void runOnOtherThread(String steps) {
            AsyncContext async = request.startAsync();
            new Thread(() -> {
                try {
                    run(steps);
                } catch (ServletException error) {
                    throw new IllegalStateException(error);
                } finally {
                    async.complete();
                }
            }).start();
        }

        private void useSession(String[] step) throws Exception {
            String name = step[1];
            switch (step[0]) {
                case "get" -> print(
                    request.getSession(false) == null ? null : session().getAttribute(name));
                case "set" -> session().setAttribute(name, step[2]);
                case "fill" -> session().setAttribute(name, "x".repeat(Integer.parseInt(step[2])));
                case "noise" -> session().setAttribute(name, noise(Integer.parseInt(step[2])));
                case "view" -> session().setAttribute(name, new View(Integer.parseInt(step[2])));
                case "click" -> ((View) session().getAttribute(name)).clicks++;
                case "clicks" -> print(((View) session().getAttribute(name)).clicks);
                case "serializations" -> print(SERIALIZATIONS.get());
                case "remove" -> session().removeAttribute(name);
                case "alias" -> session().setAttribute(name, session().getAttribute(step[2]));
                case "local" -> session().setAttribute(name, java.util.Optional.of(step[2]));
                case "witness" -> session().setAttribute("witness", new Witness());
                case "coupon" -> session().setAttribute(name, List.of(new Coupon()));
                case "add" -> add(name, step[2]);
                case "hold" -> request.setAttribute("held", session());
                case "keep" -> {
                    kept = session();
                }
                case "setkept" -> kept.setAttribute(name, step[2]);
                case "timeout" -> session().setMaxInactiveInterval(Integer.parseInt(name));
                case "rotate" -> request.changeSessionId();
                case "logout" -> session().invalidate();
                case "signout" -> request.logout();
                case "user" -> print(request.getRemoteUser());
                case "valid" -> print(request.isRequestedSessionIdValid());
                case "events" -> print(EVENTS.get(name));
                default -> respond(step[0], name);
            }
        }

        private void respond(String step, String argument) throws Exception {
            switch (step) {
                case "say" -> print(argument);
                case "flush" -> response.flushBuffer();
                case "close" -> response.getOutputStream().close();
                case "overflow" -> print("x".repeat(40_000));
                case "length" -> response.setContentLength(Integer.parseInt(argument));
                case "redirect" -> response.sendRedirect("/");
                case "error" -> response.sendError(Integer.parseInt(argument));
                case "home" -> print(file("").getName());
                case "sendfile" -> sendFile();
                case "wait" -> callBackend();
                case "jmx" -> print(java.lang.management.ManagementFactory.getPlatformMBeanServer()
                    .getAttribute(new ObjectName("Catalina:type=Manager,host=localhost,context=/"),
                        argument));
                default -> throw new IllegalArgumentException(step);
            }
        }

        private HttpSession session() {
            return request.getAttribute("held") instanceof HttpSession held
                    ? held : request.getSession();
        }

        private void add(String name, String article) {
            HttpSession session = session();
            synchronized (session) {
                if (session.getAttribute(name) instanceof Cart cart) {
                    cart.add(article);
                } else {
                    List<String> cart = new Cart();
                    cart.add(article);
                    session.setAttribute(name, cart);
                }
            }
        }

        private static byte[] noise(int length) {
            byte[] bytes = new byte[length];
            new Random(0).nextBytes(bytes);
            return bytes;
        }

        private File file(String name) {
            return new File(request.getServletContext().getRealPath("/" + name));
        }

        private void sendFile() throws IOException {
            File file = file("style.css");
            response.setContentLengthLong(file.length());
            request.setAttribute("org.apache.tomcat.sendfile.filename", file.getCanonicalPath());
            request.setAttribute("org.apache.tomcat.sendfile.start", 0L);
            request.setAttribute("org.apache.tomcat.sendfile.end", file.length());
        }

        private void callBackend() throws IOException {
            for (Cookie cookie : request.getCookies()) {
                if (cookie.getName().equals("backend")) {
                    int port = Integer.parseInt(cookie.getValue());
                    try (Socket backend = new Socket("127.0.0.1", port)) {
                        backend.getInputStream().read();
                    }
                }
            }
        }

        private void print(Object value) throws IOException {
            response.getOutputStream().print(value + " ");
        }
    }
}
