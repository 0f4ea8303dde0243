import java.io.IOException;
import java.io.Serializable;
import java.net.Socket;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.Collectors;
import javax.servlet.http.Cookie;
import javax.servlet.http.HttpServlet;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import javax.servlet.http.HttpSession;

/** The application of ../README.md as a servlet. */
public class Shop extends HttpServlet {
    private static final int LIFETIME_S = Integer.getInteger("lifetime");
    private static final List<String> NAMES =
        List.of("user", "cart", "token", "verified", "colour", "size", "text");

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response)
            throws IOException {
        if (request.getRequestURI().equals("/plain")) {
            return;
        }
        Page page = new Page(request, response, request.getSession(), new LinkedHashMap<>());
        if (LIFETIME_S > 0) {
            page.session.setMaxInactiveInterval(LIFETIME_S);
        }
        for (String step : request.getParameter("do").split(",")) {
            page.run((step + "::").split(":", -1));
        }
        if (!response.isCommitted()) {
            page.show();
        }
    }

    /** The next release lacks the file of this class. */
    static class Coupon implements Serializable {
    }

    static class Cart extends ArrayList<String> {
    }

    private record Page(HttpServletRequest request, HttpServletResponse response,
            HttpSession session, Map<String, Object> results) {
        void run(String[] step) throws IOException {
            switch (step[0]) {
                case "" -> { }
                case "set" -> session.setAttribute(step[1], step[2]);
                case "add" -> add(step[1]);
                case "take" -> results.put("take", take(step[1]));
                case "fill" -> session.setAttribute("text", noise(Integer.parseInt(step[1])));
                case "verify" -> session.setAttribute("verified", session.getAttribute("user"));
                case "rotate" -> request.changeSessionId();
                case "login" -> logIn(step[1]);
                case "submit" -> {
                    if (take("token") != null) {
                        logIn(step[1]);
                    }
                }
                case "logout" -> session.invalidate();
                case "flash" -> session.setAttribute("flash", step[1]);
                case "flashed" -> results.put("flashed", take("flash"));
                case "coupon" -> session.setAttribute("coupon", new Coupon());
                case "wait" -> callBackend();
                case "redirect" -> response.sendRedirect("/");
                case "stream" -> {
                    response.getOutputStream().print("first\n");
                    response.flushBuffer();
                    callBackend();
                    response.getOutputStream().print("last\n");
                }
                default -> throw new IllegalArgumentException(step[0]);
            }
        }

        void show() throws IOException {
            HttpSession current = request.getSession(false);
            NAMES.forEach(name -> results.put(name, current == null ? null : current.getAttribute(name)));
            response.getOutputStream().print(results.entrySet().stream()
                .map(entry -> json(entry.getKey()) + ":" + json(entry.getValue()))
                .collect(Collectors.joining(",", "{", "}")));
        }

        private void logIn(String user) {
            // Nobody else can know a new ID, and MSM loses a new session whose ID changes.
            if (!session.isNew()) {
                request.changeSessionId();
            }
            session.setAttribute("user", user);
        }

        private Object take(String name) {
            Object value = session.getAttribute(name);
            session.removeAttribute(name);
            return value;
        }

        private void add(String item) {
            synchronized (session) {
                if (session.getAttribute("cart") instanceof Cart cart) {
                    cart.add(item);
                } else {
                    Cart cart = new Cart();
                    cart.add(item);
                    session.setAttribute("cart", cart);
                }
            }
        }

        private void callBackend() throws IOException {
            for (Cookie cookie : request.getCookies()) {
                if (cookie.getName().equals("backend")) {
                    try (Socket backend = new Socket("127.0.0.1", Integer.parseInt(cookie.getValue()))) {
                        backend.getInputStream().read();
                    }
                }
            }
        }
    }

    private static String noise(int length) {
        byte[] bytes = new byte[length / 2];
        new Random().nextBytes(bytes);
        return HexFormat.of().formatHex(bytes);
    }

    private static String json(Object value) {
        if (value instanceof List<?> items) {
            return items.stream().map(Shop::json).collect(Collectors.joining(",", "[", "]"));
        }
        return value == null ? "null" : "\"" + value + "\"";
    }
}
