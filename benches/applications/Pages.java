import io.lettuce.core.RedisClient;
import io.lettuce.core.api.sync.RedisCommands;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.Base64;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.apache.catalina.Context;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.connector.Request;
import org.apache.catalina.connector.Response;
import org.apache.catalina.startup.Tomcat;
import org.apache.catalina.valves.ValveBase;
import raftcached.tomcat.SessionManager;

/** A Tomcat whose sessions go through Lettuce or our manager. run.sh describes its replies. */
public final class Pages {
    private Pages() {
    }

    /** The arguments are those of {@code run.sh serve}. */
    public static void main(String[] arguments) throws LifecycleException {
        Tomcat tomcat = new Tomcat();
        tomcat.setPort(Integer.parseInt(arguments[1]));
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        tomcat.getConnector().setProperty("acceptCount", "1000");
        tomcat.getConnector().setProperty("maxKeepAliveRequests", "-1");
        tomcat.getEngine().getPipeline().addValve(new Stopwatch());
        Context context = tomcat.addContext("", null);
        if (arguments[0].equals("lettuce")) {
            int connectionCount = Integer.parseInt(arguments[3]);
            Tomcat.addServlet(context, "page", new LettucePage(arguments[2], connectionCount));
        } else {
            SessionManager manager = new SessionManager();
            manager.setAddress(arguments[2]);
            context.setManager(manager);
            context.setSessionCookieName("id");
            Tomcat.addServlet(context, "page", new ManagerPage());
        }
        context.addServletMapping("/", "page");
        tomcat.start();
        tomcat.getServer().await();
    }

    /** Waits, and returns the session with one more page counted. A new session is null. */
    private static String work(HttpServletRequest request, String id, String session) {
        long began = System.nanoTime();
        long end = began + 1000 * Long.parseLong(request.getQueryString());
        while (System.nanoTime() < end) {
            LockSupport.parkNanos(end - System.nanoTime());
        }
        int count = session == null ? 1 : Integer.parseInt(session.split(" ")[0]) + 1;
        byte[] data = new byte[522];
        ThreadLocalRandom.current().nextBytes(data);
        request.setAttribute("visit", new Visit(id, count, System.nanoTime() - began));
        return count + " " + Base64.getEncoder().encodeToString(data);
    }

    private record Visit(String id, int count, long workNs) {
    }

    /** Writes the reply, because the manager saves only after the servlet has returned. */
    private static final class Stopwatch extends ValveBase {
        @Override
        public void invoke(Request request, Response response)
                throws IOException, ServletException {
            long began = System.nanoTime();
            getNext().invoke(request, response);
            if (response.getStatus() == HttpServletResponse.SC_OK) {
                Visit visit = (Visit) request.getAttribute("visit");
                long spentUs = (System.nanoTime() - began - visit.workNs()) / 1000;
                response.getWriter().print(visit.id() + " " + visit.count() + " " + spentUs + ";");
            }
        }
    }

    private static final class ManagerPage extends HttpServlet {
        @Override
        protected void doGet(HttpServletRequest request, HttpServletResponse response) {
            HttpSession session = request.getSession();
            String data = (String) session.getAttribute("data");
            session.setAttribute("data", work(request, session.getId(), data));
        }
    }

    private static final class LettucePage extends HttpServlet {
        private final List<RedisCommands<String, String>> connections;
        private final AtomicInteger pageCount = new AtomicInteger();

        LettucePage(String store, int count) {
            RedisClient client = RedisClient.create("redis://" + store);
            connections = Stream.generate(() -> client.connect().sync()).limit(count).toList();
        }

        @Override
        protected void doGet(HttpServletRequest request, HttpServletResponse response) {
            RedisCommands<String, String> redis =
                    connections.get(pageCount.getAndIncrement() % connections.size());
            Cookie[] cookies = request.getCookies();
            String id = cookies == null ? UUID.randomUUID().toString() : cookies[0].getValue();
            redis.setex("sess:" + id, 1800, work(request, id, redis.get("sess:" + id)));
        }
    }
}
