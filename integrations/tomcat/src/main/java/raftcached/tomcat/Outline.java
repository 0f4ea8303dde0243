package raftcached.tomcat;

import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Set;
import java.util.UUID;

/**
 * The objects in a stream, and the sizes that its collections have announced.
 *
 * <p>A torn collection announces another size than it has elements. Unlike the bytes, this can be
 * compared between the separate streams of the digests and the one stream of all attributes, which
 * saves a third serialization.
 */
final class Outline {
    // The factors differ, so that a changed size does not make up for a changed object.
    private static final int NUMBER_SPREAD = 0x9e3779b9;
    private static final int HASH_SPREAD = 0x85ebca6b;

    private Object[] objects = new Object[8];
    /** For each object: its hash, plus the numbers that were written before the next object. */
    private int[] weights = new int[8];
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
        weights[count++] = 1 + hash(object) * HASH_SPREAD;
    }

    /** Notes a number that the {@code writeObject} of an added object has written. */
    void addNumber(int number) {
        weights[count - 1] += number * NUMBER_SPREAD;
    }

    /**
     * Tells whether this stream has the same as the others together, with shared objects counted
     * once. A temporary copy gives a false no if it is shared, or of an application's class.
     */
    boolean isUnionOf(Collection<Outline> others) {
        Outline largest = Collections.max(others, (one, other) -> one.count - other.count);
        int rest = Arrays.stream(weights, 0, count).sum();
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

    /**
     * Tells elements apart, because a collection that keeps changing may tear twice at one size.
     * Java's own classes are often written as temporary copies, so their identity says nothing.
     */
    private static int hash(Object object) {
        if (object instanceof String || object instanceof UUID) {
            return object.hashCode();
        }
        if (object == null || object instanceof Object[]) {
            return 0;
        }
        if (object.getClass().getClassLoader() != null) {
            return System.identityHashCode(object);
        }
        return object instanceof Number ? object.hashCode() : 0;
    }
}
