package raftcached.spring;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.binder.MeterBinder;
import jakarta.servlet.ServletContext;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.session.SessionRegistryImpl;
import raftcached.tomcat.SessionManager;

/** Keeps the sessions of the embedded Tomcat in raftcached. */
@AutoConfiguration
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
@ConditionalOnProperty(name = "raftcached.session.enabled", matchIfMissing = true)
@EnableConfigurationProperties(SessionProperties.class)
@Import({Boot3Adapters.class, Boot4Adapters.class})
public class SessionAutoConfiguration {
    /** Spring calls this. */
    public SessionAutoConfiguration() {
    }

    /** Tomcat starts and stops the manager. */
    @Bean(destroyMethod = "")
    SessionManager raftcachedSessionManager(SessionProperties properties) {
        return properties.toManager();
    }

    /** Refuses the setups in which the sessions would silently be elsewhere. */
    @Bean
    @Lazy(false)
    SmartInitializingSingleton raftcachedSessionCheck(
            SessionManager manager, ListableBeanFactory beans, ServletContext servlets) {
        return () -> {
            if (beans.containsBean("springSessionRepositoryFilter")) {
                throw new IllegalStateException("Spring Session bypasses raftcached's session"
                        + " manager: remove one of the two dependencies");
            }
            // Tests with a mock environment have no server.
            if (!manager.getState().isAvailable() && !servlets.getServerInfo().startsWith("Mock")) {
                throw new IllegalStateException("raftcached's session manager is not in use: run"
                        + " the embedded Tomcat, and remove any class that sets another manager");
            }
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(SessionRegistry.class)
    static class Security {
        @Bean
        @ConditionalOnMissingBean
        SessionRegistry raftcachedSessionRegistry(SessionManager manager) {
            return new SharedSessionRegistry(manager.userSessions());
        }

        @Bean
        @Lazy(false)
        SmartInitializingSingleton raftcachedRegistryCheck(ListableBeanFactory beans) {
            return () -> beans.getBeansOfType(SessionRegistry.class).forEach((name, registry) -> {
                if (registry instanceof SessionRegistryImpl) {
                    throw new IllegalStateException("the bean " + name + " knows only this server's"
                            + " sessions: remove it, and raftcached provides a SessionRegistry");
                }
            });
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class Metrics {
        @Bean
        MeterBinder raftcachedSessionMetrics(SessionManager manager) {
            return meters -> {
                FunctionCounter.builder("raftcached.session.failures", manager,
                                SessionManager::getFailures)
                        .description("Pages and background tasks that have failed in the store")
                        .register(meters);
                FunctionCounter.builder("raftcached.session.conflicts", manager,
                                SessionManager::getConflicts)
                        .description("Changes that have met a change by another server")
                        .register(meters);
                Gauge.builder("raftcached.session.copies", manager,
                                SessionManager::getActiveSessions)
                        .description("Sessions in this server's heap")
                        .register(meters);
            };
        }
    }
}
