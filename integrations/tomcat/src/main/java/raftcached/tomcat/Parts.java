package raftcached.tomcat;

import java.security.Principal;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;

/**
 * The names of a session's parts, which are compared and merged one by one.
 *
 * <p>Each attribute is a part. The container's own state has names that begin with NUL.
 */
final class Parts {
    static final String AUTH_TYPE = "\0authType";
    static final String PRINCIPAL = "\0principal";
    static final String TIMEOUT = "\0timeout";
    static final String SAVED_REQUEST = "\0savedRequest";
    /** The ID for which the login form was shown, as FORM login's fixation protection needs it. */
    static final String LOGIN_ID = "\0loginId";
    /** The parts that say who the user is. Changes made for one user never reach another. */
    static final List<String> IDENTITY =
            Arrays.asList(PRINCIPAL, AUTH_TYPE, "SPRING_SECURITY_CONTEXT");

    /** Classes whose equal objects have equal bytes, which never change. */
    private static final List<Class<?>> IMMUTABLE = Arrays.asList(String.class, Integer.class,
            Long.class, Boolean.class, Double.class, UUID.class, Instant.class, Locale.class);

    private Parts() {
    }

    static boolean isAttribute(String name) {
        return !name.startsWith("\0");
    }

    static boolean isImmutable(Object value) {
        return value instanceof Enum || IMMUTABLE.contains(value.getClass());
    }

    /** Tells whether a part goes into the stream of the attributes. */
    static boolean isSerialized(String name, Object value) {
        return isAttribute(name) && !(value instanceof Unreadable);
    }

    /**
     * Returns whom a part of the identity names, or null for nobody. Other fields of a login may
     * change without making it another user's. A value of an unknown type counts as a whole.
     */
    static Object user(String name, Object value, Long stamp) {
        if (!IDENTITY.contains(name)) {
            return null;
        }
        if (value instanceof String) {
            return value;
        }
        try {
            Object user = value instanceof Principal
                    ? value : value.getClass().getMethod("getAuthentication").invoke(value);
            return user == null ? null : String.valueOf(((Principal) user).getName());
        } catch (ReflectiveOperationException | RuntimeException error) {
            return stamp;
        }
    }

    static boolean hasIdentity(Map<String, ?> parts) {
        return IDENTITY.stream().anyMatch(parts::containsKey);
    }
}
