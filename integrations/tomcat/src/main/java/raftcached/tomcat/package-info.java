/**
 * A Tomcat session manager that keeps sessions in raftcached.
 *
 * <pre>
 * SessionValve -- Exchange -- ResponseGate       one request: when to load and to save
 *                    |
 * SessionManager -- ClusterSession               one live object for each ID, in LocalCopies
 *                    |           -- SessionLock, UserSessions
 *                    |
 *                 Synchronizer -- Changes        what to write, and how to merge
 *                    |         -- Snapshot, Outline
 *                 KnownItem                      when to fetch, refresh and compress
 *                    |
 *                 SessionStore -- StoredSession, ObjectCodec, PartReader, Expiry
 *                    |
 *                 Client -- Connection, Waiters  the memcached protocol
 * </pre>
 *
 * <p>Invariants:
 *
 * <ol>
 *   <li>An error is never a miss, because Tomcat replaces the cookie after a miss.
 *   <li>A page's changes are stored before its headers leave, and again before its last byte.
 *   <li>A stored session is only written with its cas unique, so that a logout is final.
 *   <li>Only a logout or a new ID deletes an item. Idleness is judged by the cluster.
 *   <li>Of two changes of one object in place, the later fails. SessionLock makes that rare.
 *   <li>No class names a servlet type, so that one jar serves both javax and jakarta.
 *   <li>A read omits the value only for a cas unique that was derived from that value.
 * </ol>
 */
package raftcached.tomcat;
