import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.util.List;
import java.util.Objects;
import java.util.StringJoiner;

/** A cart in the session. This is plain servlet code, which knows nothing of raftcached. */
@WebServlet("/cart")
public final class Shop extends HttpServlet {
    private static final long serialVersionUID = 1;
    private static final List<String> PRODUCTS = List.of("raft", "paddle", "lifebuoy");

    /** Replies with the name of this Tomcat, and the quantity of each product. */
    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response)
            throws IOException {
        if (request.getUserPrincipal() == null) {
            response.sendError(HttpServletResponse.SC_UNAUTHORIZED);
            return;
        }
        StringJoiner cart = new StringJoiner(", ", "{", "}");
        for (String product : PRODUCTS) {
            Object quantity = request.getSession().getAttribute(product);
            cart.add("\"%s\": %s".formatted(product, Objects.toString(quantity, "0")));
        }
        response.setContentType("application/json");
        response.setHeader("Cache-Control", "no-store");
        response.getWriter()
                .printf("{\"tomcat\": \"%s\", \"cart\": %s}", System.getenv("HOSTNAME"), cart);
    }

    /** Sets the quantity of one product. */
    @Override
    protected void doPut(HttpServletRequest request, HttpServletResponse response)
            throws IOException {
        String product = Objects.toString(request.getParameter("product"), "");
        String quantity = Objects.toString(request.getParameter("quantity"), "");
        if (!PRODUCTS.contains(product) || !quantity.matches("[0-9]{1,3}")) {
            response.sendError(
                    HttpServletResponse.SC_BAD_REQUEST,
                    "give a product of " + PRODUCTS + " and a quantity from 0 to 999");
            return;
        }
        if (request.getUserPrincipal() != null) {
            request.getSession().setAttribute(product, Integer.valueOf(quantity));
        }
        doGet(request, response);
    }

    /** Logs the user out. */
    @Override
    protected void doDelete(HttpServletRequest request, HttpServletResponse response) {
        HttpSession session = request.getSession(false);
        if (session != null) {
            session.invalidate();
        }
        response.setStatus(HttpServletResponse.SC_NO_CONTENT);
    }
}
