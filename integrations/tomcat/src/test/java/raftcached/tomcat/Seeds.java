package raftcached.tomcat;

import java.util.Random;

/** Runs a property for seeds from 0: {@code -Dseeds=N} sets their count, {@code -Dseed=N} one. */
final class Seeds {
    private Seeds() {
    }

    static void check(long count, Property property) {
        Long only = Long.getLong("seed");
        long end = only == null ? Long.getLong("seeds", count) : only + 1;
        for (long seed = only == null ? 0 : only; seed < end; seed++) {
            try {
                // Adjacent seeds of Random begin with similar numbers.
                property.check(new Random(seed * 0x9e3779b97f4a7c15L));
            } catch (Exception | AssertionError error) {
                throw new AssertionError("replay: mvn test -Dseed=" + seed, error);
            }
        }
    }

    interface Property {
        void check(Random random) throws Exception;
    }
}
