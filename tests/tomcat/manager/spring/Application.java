package shop;

import java.io.Serializable;
import java.security.Principal;
import java.util.List;
import java.util.concurrent.Callable;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.security.config.Customizer;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.session.SessionInformation;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;

/** A session-scoped bean behind Spring Security's login, and a forced logout. */
@SpringBootApplication
@RestController
public class Application {
    private final Clicks clicks;
    private final SessionRegistry registry;

    Application(Clicks clicks, SessionRegistry registry) {
        this.clicks = clicks;
        this.registry = registry;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Application.class, arguments);
    }

    @Bean
    SecurityFilterChain security(HttpSecurity http, @Value("${logins:-1}") int logins)
            throws Exception {
        return http.formLogin(Customizer.withDefaults())
                .authorizeHttpRequests(requests -> requests
                        .requestMatchers("/error", "/ban", "/actuator/**").permitAll()
                        .anyRequest().authenticated())
                .sessionManagement(sessions -> sessions.maximumSessions(logins))
                .build();
    }

    @GetMapping("/ban")
    int ban() {
        List<SessionInformation> sessions = registry.getAllSessions("ada", false);
        sessions.forEach(SessionInformation::expireNow);
        return sessions.size();
    }

    @GetMapping("/name")
    String name(Principal user) {
        return user.getName();
    }

    @GetMapping("/add")
    int add() {
        return clicks.add(1);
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

        synchronized int add(int more) {
            count += more;
            return count;
        }
    }
}
