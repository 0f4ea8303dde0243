package raftcached.tomcat;

import java.util.Arrays;
import java.util.List;
import java.util.Map;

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

    private Parts() {
    }

    static boolean isAttribute(String name) {
        return !name.startsWith("\0");
    }

    static boolean hasIdentity(Map<String, ?> parts) {
        return IDENTITY.stream().anyMatch(parts::containsKey);
    }
}
