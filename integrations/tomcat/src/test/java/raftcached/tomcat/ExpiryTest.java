package raftcached.tomcat;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class ExpiryTest {
    @Test
    void slackIsAddedBeforeATtlBecomesADate() {
        int now = 1_800_000_000;
        int month = 30 * 86400;
        int[][] timeoutsAndExptimes = {{-1, 0}, {0, 0}, {1, 2}, {120, 126}, {1800, 1860},
            {month - 60, month}, {month, now + month + 60}, {Integer.MAX_VALUE, 0}};
        for (int[] row : timeoutsAndExptimes) {
            assertEquals(row[1], Expiry.exptime(Expiry.ttl(row[0]), now * 1000L));
        }
    }
}
