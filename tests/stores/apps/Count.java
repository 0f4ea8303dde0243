import java.io.IOException;
import java.lang.reflect.Method;
import java.net.Socket;
import javax.servlet.annotation.WebServlet;
import javax.servlet.http.Cookie;
import javax.servlet.http.HttpServlet;
import javax.servlet.http.HttpServletRequest;
import javax.servlet.http.HttpServletResponse;
import javax.servlet.http.HttpSession;

/** Counts the clicks of a session; /read only shows them. */
@WebServlet("/*")
public final class Count extends HttpServlet {
    private static final long serialVersionUID = 1L;

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response) throws IOException {
        String page = request.getPathInfo();
        if (page.equals("/form") || page.equals("/name")) {
            response.getWriter().print(page.equals("/form") ? "login form" : request.getRemoteUser());
            return;
        }
        HttpSession session = request.getSession();
        if (page.equals("/logout")) {
            session.invalidate();
            return;
        }
        if (page.equals("/login")) {
            changeId(request);
            session = request.getSession();
        }
        for (Cookie cookie : request.getCookies() == null ? new Cookie[0] : request.getCookies()) {
            if (cookie.getName().equals("lifetime") && !page.equals("/read")) {
                session.setMaxInactiveInterval(Integer.parseInt(cookie.getValue()));
            } else if (cookie.getName().equals("backend")) {
                try (Socket backend = new Socket("127.0.0.1", Integer.parseInt(cookie.getValue()))) {
                    backend.getInputStream().read();
                }
            }
        }
        // Requests on one Tomcat share the session's attributes.
        synchronized (this) {
            Integer clicks = (Integer) session.getAttribute("clicks");
            if (!page.equals("/read")) {
                clicks = clicks == null ? 1 : clicks + 1;
                session.setAttribute("clicks", clicks);
            }
            response.getWriter().print(clicks);
        }
    }

    /** Tomcat 7 has no method for it, and applications begin a new session there. */
    private static void changeId(HttpServletRequest request) {
        try {
            Method change = HttpServletRequest.class.getMethod("changeSessionId");
            change.invoke(request);
        } catch (ReflectiveOperationException missing) {
            Object clicks = request.getSession().getAttribute("clicks");
            request.getSession().invalidate();
            request.getSession(true).setAttribute("clicks", clicks);
        }
    }
}
