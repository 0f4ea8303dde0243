package raftcached.tomcat;

import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;

/**
 * The objects in a stream, and the sizes that its collections have announced.
 *
 * <p>A torn collection announces another size than it has elements. Unlike the bytes, this can be
 * compared between the separate streams of the digests and the one stream of all attributes, which
 * saves a third serialization.
 */
final class Outline {
    /** Spreads the numbers, so that a changed size does not make up for a missing object. */
    private static final long SPREAD = 0x9e3779b97f4a7c15L;

    private Object[] objects = new Object[8];
    /** For each object: 1, plus the numbers that were written before the next object. */
    private long[] weights = new long[8];
    private int count;

    void clear() {
        count = 0;
    }

    void addObject(Object object) {
        if (count == objects.length) {
            objects = Arrays.copyOf(objects, 2 * count);
            weights = Arrays.copyOf(weights, 2 * count);
        }
        objects[count] = object;
        weights[count++] = 1;
    }

    /** Notes a number that the {@code writeObject} of an added object has written. */
    void addNumber(int number) {
        weights[count - 1] += number * SPREAD;
    }

    /**
     * Tells whether this stream has as much as the others together, with shared objects counted
     * once. A shared object that is written as a temporary copy gives a false no.
     */
    boolean isUnionOf(Collection<Outline> others) {
        Outline largest = Collections.max(others, (one, other) -> one.count - other.count);
        long rest = Arrays.stream(weights, 0, count).sum();
        Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        for (Outline other : others) {
            for (int index = 0; other != largest && index < other.count; index++) {
                rest -= seen.add(other.objects[index]) ? other.weights[index] : 0;
            }
        }
        // One attribute often has most objects, and searching is cheaper than adding them.
        for (int index = 0; index < largest.count; index++) {
            rest -= seen.contains(largest.objects[index]) ? 0 : largest.weights[index];
        }
        return rest == 0;
    }
}
