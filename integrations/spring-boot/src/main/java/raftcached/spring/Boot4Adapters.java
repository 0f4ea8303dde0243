package raftcached.spring;

import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.boot.tomcat.TomcatContextCustomizer;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import raftcached.tomcat.SessionManager;

/** The beans whose interfaces are in packages that only Spring Boot 4 has. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(TomcatContextCustomizer.class)
class Boot4Adapters {
    @Bean
    TomcatContextCustomizer raftcachedContextCustomizer(SessionManager manager) {
        return context -> {
            // A management port of its own has a second Tomcat, which starts later.
            if (manager.getContext() == null) {
                context.setManager(manager);
            }
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    static class Actuator {
        @Bean
        HealthIndicator raftcachedHealthIndicator(SessionManager manager) {
            return () -> {
                String error = manager.testConnection();
                return (error == null ? Health.up() : Health.down().withDetail("error", error))
                        .build();
            };
        }
    }
}
