package raftcached.spring;

import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.session.SessionInformation;
import org.springframework.security.core.session.SessionRegistry;
import raftcached.tomcat.UserSessions;

/** Spring Security's view of the sessions on all servers. Users are told apart by their names. */
final class SharedSessionRegistry implements SessionRegistry {
    private final UserSessions sessions;

    SharedSessionRegistry(UserSessions sessions) {
        this.sessions = sessions;
    }

    @Override
    public List<Object> getAllPrincipals() {
        throw new UnsupportedOperationException(
                "raftcached cannot list all users: call getAllSessions with a user's name");
    }

    /** No session is ever marked as expired, because {@code expireNow} deletes it. */
    @Override
    public List<SessionInformation> getAllSessions(Object principal, boolean includesExpired) {
        List<SessionInformation> found = new ArrayList<>();
        sessions.find(name(principal)).forEach((id, usedMs) ->
                found.add(new Entry(sessions, principal, id, new Date(usedMs))));
        return found;
    }

    @Override
    public SessionInformation getSessionInformation(String id) {
        String user = sessions.userOf(id);
        return user == null ? null : new Entry(sessions, user, id, new Date());
    }

    @Override
    public void refreshLastRequest(String id) {
        // The manager stores the time of a session's use.
    }

    @Override
    public void registerNewSession(String id, Object principal) {
        sessions.assign(id, name(principal));
    }

    @Override
    public void removeSessionInformation(String id) {
        sessions.assign(id, null);
    }

    private static String name(Object principal) {
        return UsernamePasswordAuthenticationToken.unauthenticated(principal, null).getName();
    }

    private static final class Entry extends SessionInformation {
        private static final long serialVersionUID = 1L;

        private final transient UserSessions sessions;

        Entry(UserSessions sessions, Object principal, String id, Date used) {
            super(principal, id, used);
            this.sessions = sessions;
        }

        @Override
        public void expireNow() {
            sessions.end(getSessionId());
            super.expireNow();
        }
    }
}
