package raftcached.tomcat;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InvalidClassException;
import java.io.ObjectInputStream;
import java.io.ObjectStreamClass;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;

/**
 * Reads the names and values of an object stream, with the thread's context class loader.
 *
 * <p>Java skips an object whose class is missing, and can then read on. Every other failure ends
 * the stream, so it is read again as if the class that has failed were missing.
 */
final class PartReader extends ObjectInputStream {
    /** Each failing class costs one more pass over the stream. */
    private static final int BANNED_MAX = 16;

    private final ClassLoader loader = Thread.currentThread().getContextClassLoader();
    private final byte[] stream;
    private final Pattern classes;
    /** The classes that count as missing, each with its failure. */
    private final Map<String, String> banned;
    private final List<String> resolved = new ArrayList<>();

    /** The pattern matches the classes that may be loaded, and is null for all. */
    PartReader(byte[] stream, Pattern classes, Map<String, String> banned) throws IOException {
        super(new ByteArrayInputStream(stream));
        this.classes = classes;
        this.stream = stream;
        this.banned = banned;
    }

    /** Returns an {@link Unreadable} for each value that needs a missing or failing class. */
    static Map<String, Object> read(byte[] stream, Pattern classes) throws IOException {
        Map<String, String> banned = new HashMap<>();
        while (true) {
            PartReader reader = new PartReader(stream, classes, banned);
            try {
                return reader.readParts();
            } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError error) {
                String culprit = reader.blame(error);
                if (culprit == null || banned.size() == BANNED_MAX) {
                    throw new IOException(error);
                }
                banned.put(culprit, error.toString());
            }
        }
    }

    @Override
    protected Class<?> resolveClass(ObjectStreamClass description)
            throws IOException, ClassNotFoundException {
        String name = description.getName();
        if (banned.containsKey(name)) {
            throw new ClassNotFoundException(name + ", because of " + banned.get(name));
        }
        if (classes != null && !classes.matcher(name).matches()) {
            throw new ClassNotFoundException(name + ", which the class filter refuses");
        }
        resolved.add(name);
        try {
            return Class.forName(name, false, loader);
        } catch (ClassNotFoundException error) {
            // No loader knows the primitive types.
            return super.resolveClass(description);
        }
    }

    @Override
    protected Class<?> resolveProxyClass(String[] names) throws ClassNotFoundException {
        Class<?>[] interfaces = new Class<?>[names.length];
        for (int index = 0; index < names.length; index++) {
            interfaces[index] = Class.forName(names[index], false, loader);
        }
        return Proxy.getProxyClass(loader, interfaces);
    }

    private Map<String, Object> readParts() throws IOException, ClassNotFoundException {
        Map<String, Object> parts = new HashMap<>();
        for (int left = (Integer) readObject(); left > 0; left--) {
            String name = Objects.requireNonNull((String) readObject());
            try {
                parts.put(name, readObject());
            } catch (ClassNotFoundException error) {
                parts.put(name, new Unreadable(stream, "the class " + error.getMessage()));
            }
        }
        return parts;
    }

    /** Returns the application's class that a failure names, or else the one that was met last. */
    private String blame(Throwable error) {
        List<String> suspects = new ArrayList<>();
        if (error instanceof InvalidClassException) {
            suspects.add(((InvalidClassException) error).classname);
        }
        for (StackTraceElement frame : error.getStackTrace()) {
            suspects.add(frame.getClassName());
        }
        // A container of the JDK passes on the failure of an element, and is in most attributes.
        suspects.removeIf(name -> name == null || name.startsWith("java."));
        List<String> latestFirst = new ArrayList<>(resolved);
        Collections.reverse(latestFirst);
        latestFirst.stream().filter(name -> !name.startsWith("java.")).forEach(suspects::add);
        suspects.addAll(latestFirst);
        return suspects.stream().filter(resolved::contains).findFirst().orElse(null);
    }
}
