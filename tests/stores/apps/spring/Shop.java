package shop;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import java.io.IOException;
import java.net.Socket;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.CookieValue;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.util.WebUtils;

/** An application whose pages count clicks. */
@SpringBootApplication
@RestController
public class Shop {
    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }

    @GetMapping("/")
    String click(HttpServletRequest request, @CookieValue(required = false) Integer lifetime) {
        HttpSession session = request.getSession();
        if (lifetime != null) {
            session.setMaxInactiveInterval(lifetime == 0 ? -1 : lifetime);
        }
        Integer clicks = (Integer) session.getAttribute("clicks");
        session.setAttribute("clicks", clicks == null ? 1 : clicks + 1);
        return read(request);
    }

    @GetMapping("/read")
    String read(HttpServletRequest request) {
        Object clicks = request.getSession().getAttribute("clicks");
        var port = WebUtils.getCookie(request, "backend");
        if (port != null) {
            try (var backend = new Socket("127.0.0.1", Integer.parseInt(port.getValue()))) {
                backend.getInputStream().read();
            } catch (IOException error) {
                throw new IllegalStateException(error);
            }
        }
        return String.valueOf(clicks);
    }

    /** As Spring Security does. */
    @GetMapping("/login")
    String login(HttpServletRequest request) {
        request.getSession();
        request.changeSessionId();
        return click(request, null);
    }

    @GetMapping("/logout")
    void logout(HttpServletRequest request) {
        request.getSession().invalidate();
    }
}
