package raftcached.spring;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.File;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.convert.DurationUnit;
import raftcached.tomcat.SessionManager;

/** The manager's options. A null leaves its default, and a duration without a unit has its unit. */
@ConfigurationProperties(prefix = "raftcached.session", ignoreUnknownFields = false)
record SessionProperties(
        Boolean enabled,
        String keyPrefix,
        String address,
        String username,
        String password,
        String passwordFile,
        String staticFiles,
        String localAttributes,
        String sessionAttributeValueClassNameFilter,
        Integer maxLocalSessions,
        @DurationUnit(ChronoUnit.MILLIS) Duration operationTimeout,
        @DurationUnit(ChronoUnit.SECONDS) Duration lockTimeout,
        @DurationUnit(ChronoUnit.SECONDS) Duration newSessionTimeout) {

    SessionManager toManager() {
        if (keyPrefix == null || keyPrefix.isBlank()) {
            throw new IllegalStateException("raftcached.session.key-prefix is missing: set it to"
                    + " sess:NAME: with a name that no other application has, because applications"
                    + " with the same prefix accept each other's logins");
        }
        SessionManager manager = new SessionManager();
        manager.setKeyPrefix(keyPrefix.strip());
        set(address, manager::setAddress);
        set(username, manager::setUsername);
        set(password, manager::setPassword);
        set(passwordFile, file -> manager.setPasswordFile(new File(file).getAbsolutePath()));
        set(staticFiles, manager::setStaticFiles);
        set(localAttributes, manager::setLocalAttributes);
        set(sessionAttributeValueClassNameFilter, manager::setSessionAttributeValueClassNameFilter);
        set(maxLocalSessions, manager::setMaxLocalSessions);
        set(operationTimeout, MILLISECONDS, manager::setOperationTimeout);
        set(lockTimeout, SECONDS, manager::setLockTimeout);
        set(newSessionTimeout, SECONDS, manager::setNewSessionTimeout);
        return manager;
    }

    /** Leaves the password out. */
    @Override
    public String toString() {
        return "SessionProperties[keyPrefix=" + keyPrefix + "]";
    }

    private static <T> void set(T value, Consumer<T> setter) {
        if (value != null) {
            setter.accept(value);
        }
    }

    /** Rounds up, because 0 would turn a feature off. */
    private static void set(Duration value, TimeUnit unit, IntConsumer setter) {
        if (value != null) {
            long count = Math.ceilDiv(value.toNanos(), unit.toNanos(1));
            setter.accept(Math.clamp(count, Integer.MIN_VALUE, Integer.MAX_VALUE));
        }
    }
}
