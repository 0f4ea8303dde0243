package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.io.IOException;
import java.io.InvalidClassException;
import java.io.InvalidObjectException;
import java.io.ObjectInputStream;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import org.apache.catalina.LifecycleException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Attributes that one version of the application stores, and another cannot read. */
class UnreadableTest extends TwoManagers {
    private static final List<Exception> FAILURES = Arrays.asList(
            new ClassNotFoundException("Coupon"), new InvalidClassException("Coupon", "changed"),
            new InvalidObjectException("no code"), new NullPointerException());

    private static volatile Exception failure;

    @AfterEach
    void mend() {
        failure = null;
    }

    @Test
    void theOtherAttributesAreServedAndTheUnreadableOneIsCarried() throws LifecycleException {
        for (Exception each : FAILURES) {
            String id = createWithCoupon(0);
            failure = each;
            for (String article : Arrays.asList("jam", "ham")) {
                Page page = open(start(manager -> { }), id);
                assertEquals(3, Collections.list(page.session.getAttributeNames()).size());
                page.collection("a").add(article);
                page.end();
            }
            failure = null;
            assertEquals(Arrays.asList("tea", "jam", "ham"), read(one, id, "z"));
            assertEquals(1, ((List<?>) read(start(manager -> { }), id, "coupons")).size());
        }
    }

    @Test
    void aPageMayRemoveOrReplaceIt() throws LifecycleException {
        for (String value : Arrays.asList(null, "none")) {
            String id = createWithCoupon(0);
            failure = FAILURES.get(0);
            open(other, id).set("coupons", value).end();
            failure = null;
            assertEquals(value, read(start(manager -> { }), id, "coupons"));
        }
    }

    @Test
    void itIsDroppedFromALargeSession() throws LifecycleException {
        String id = createWithCoupon(300_000);
        failure = FAILURES.get(0);
        open(other, id).set("b", 1).end();
        failure = null;
        SessionManager fresh = start(manager -> { });
        assertNull(read(fresh, id, "coupons"));
        assertEquals(Arrays.asList("tea"), read(fresh, id, "a"));
    }

    @Test
    void anUnreadableLoginLeavesTheItemAlone() {
        String id = create(one, "SPRING_SECURITY_CONTEXT", new Coupon());
        failure = FAILURES.get(1);
        assertNull(other.findSession(id));
        assertNotNull(server.items.get(PREFIX + id));
    }

    private String createWithCoupon(int paddingLen) {
        List<String> cart = new ArrayList<>(Arrays.asList("tea"));
        Page page = new Page(one.createSession(null)).set("a", cart).set("z", cart);
        page.set("coupons", new ArrayList<>(Arrays.asList(new Coupon())));
        page.set("padding", new byte[paddingLen]).end();
        return page.session.getId();
    }

    private static final class Coupon implements Serializable {
        private static final long serialVersionUID = 1L;

        private void readObject(ObjectInputStream in) throws IOException, ClassNotFoundException {
            if (failure instanceof IOException) {
                throw (IOException) failure;
            } else if (failure instanceof ClassNotFoundException) {
                throw (ClassNotFoundException) failure;
            } else if (failure != null) {
                throw (RuntimeException) failure;
            }
            in.defaultReadObject();
        }
    }
}
