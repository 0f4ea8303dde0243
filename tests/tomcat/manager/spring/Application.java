package shop;

import java.io.Serializable;
import java.security.Principal;
import java.util.concurrent.Callable;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;

/** A session-scoped bean behind Spring Security's default login. */
@SpringBootApplication
@RestController
public class Application {
    private final Clicks clicks;

    Application(Clicks clicks) {
        this.clicks = clicks;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Application.class, arguments);
    }

    @GetMapping({"/", "/avatar.png"})
    String read(Principal user) {
        return user.getName() + " " + clicks.add(0);
    }

    @GetMapping("/click")
    Callable<String> click(Principal user) {
        return () -> user.getName() + " " + clicks.add(1);
    }

    @Component
    @SessionScope
    static class Clicks implements Serializable {
        private int count;

        int add(int more) {
            count += more;
            return count;
        }
    }
}
