package raftcached.tomcat;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.NotSerializableException;
import java.io.ObjectOutputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.Principal;
import java.util.ArrayList;
import java.util.Collections;
import java.util.ConcurrentModificationException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.apache.juli.logging.Log;
import org.apache.juli.logging.LogFactory;

/**
 * Java serialization of a session's parts, with the thread's context class loader.
 *
 * <p>A stream holds an {@code Integer}, and then that many names and values. All attributes share
 * one stream, so that references between them survive.
 */
final class ObjectCodec {
    private static final long RETRY_MS = 1000;
    private static final int WARNINGS_MAX = 100;
    /** Carried streams are written with every save, and must leave room in an item of 1 MiB. */
    private static final int CARRIED_LEN_MAX = 256 << 10;
    private static final String PRINCIPAL_PROXY =
            "org.apache.catalina.realm.GenericPrincipal$SerializablePrincipal";
    private static final String COUNT_CLASSES = "java\\.lang\\.(Integer|Number)";
    /** The classes of Tomcat's principals and saved requests. */
    private static final String CONTAINER_CLASSES = String.join("|", COUNT_CLASSES,
            Pattern.quote(PRINCIPAL_PROXY), "\\[B", "\\[Ljava\\.lang\\.String;",
            "java\\.lang\\.String\\$CaseInsensitiveComparator",
            "java\\.util\\.(ArrayList|HashMap|TreeMap|Locale|Collections\\$UnmodifiableMap)",
            "(javax|jakarta)\\.servlet\\.http\\.Cookie",
            "org\\.apache\\.catalina\\.authenticator\\.SavedRequest",
            "org\\.apache\\.tomcat\\.util\\.buf\\.(Byte|Abstract)Chunk");

    private final Log log = LogFactory.getLog(ObjectCodec.class);
    private final Set<String> warned = ConcurrentHashMap.newKeySet();
    private final Pattern attributeClasses;
    private final Pattern containerClasses;

    /** The filter is a regular expression for the classes that may be loaded, or null for all. */
    ObjectCodec(String filter) {
        attributeClasses = filter == null ? null : Pattern.compile(COUNT_CLASSES + "|" + filter);
        containerClasses =
                filter == null ? null : Pattern.compile(CONTAINER_CLASSES + "|" + filter);
    }

    static long digest(byte[] bytes) {
        DigestStream stream = new DigestStream();
        stream.write(bytes, 0, bytes.length);
        return stream.digest();
    }

    long digest(String name, Object value, Outline outline) {
        if (value instanceof Unreadable) {
            return 0L;
        }
        try {
            return serialize(DigestStream::new, outline, value).digest();
        } catch (NotSerializableException error) {
            String remedy = Parts.isAttribute(name) && !Parts.IDENTITY.contains(name)
                    ? ", or name the attribute in the manager's localAttributes" : "";
            String message = "cannot serialize attribute \"" + name.trim() + "\": make "
                    + error.getMessage() + " Serializable" + remedy;
            // The log of failed pages has one line a second, which may be another page's.
            warnOnce(message);
            throw new StoreException(message);
        } catch (IOException error) {
            throw new StoreException("cannot serialize attribute \"" + name.trim() + "\"", error);
        }
    }

    /** Sets the fields of a stored session that hold its parts, and outlines the attributes. */
    void encode(Map<String, Object> parts, boolean isForMsm, StoredSession stored, Outline outline)
            throws IOException {
        stored.timeout = (Integer) parts.get(Parts.TIMEOUT);
        stored.attributes = serializeParts(
                parts, name -> Parts.isSerialized(name, parts.get(name)), outline);
        parts.forEach((name, value) -> {
            if (value instanceof Unreadable) {
                byte[] stream = ((Unreadable) value).stream;
                stored.carried.computeIfAbsent(stream, key -> new ArrayList<>()).add(name);
            }
        });
        stored.containerParts = serializeParts(
                parts, name -> !Parts.isAttribute(name) && !name.equals(Parts.TIMEOUT), null);
        if (isForMsm && parts.containsKey(Parts.PRINCIPAL)) {
            stored.authType = (String) parts.get(Parts.AUTH_TYPE);
            stored.principal = toBytes(null, parts.get(Parts.PRINCIPAL));
        }
    }

    /** Returns an {@link Unreadable} for each attribute that fails, unless that is the login. */
    Map<String, Object> decode(StoredSession stored) throws UndecodableException {
        Map<String, Object> parts = new HashMap<>();
        try {
            for (Map.Entry<byte[], List<String>> stream : stored.carried.entrySet()) {
                Map<String, Object> earlier = PartReader.read(stream.getKey(), attributeClasses);
                stream.getValue().forEach(name -> parts.put(name, earlier.get(name)));
            }
            parts.putAll(PartReader.read(stored.attributes, attributeClasses));
            if (!stored.isFromMsm()) {
                parts.putAll(PartReader.read(stored.containerParts, containerClasses));
            } else if (stored.principal.length > 0) {
                parts.put(Parts.PRINCIPAL, new PartReader(
                        stored.principal, containerClasses, Collections.emptyMap()).readObject());
                parts.put(Parts.AUTH_TYPE, stored.authType);
            }
            sortOutUnreadable(parts);
            Principal.class.cast(parts.get(Parts.PRINCIPAL));
            String.class.cast(parts.get(Parts.AUTH_TYPE));
        } catch (IOException | ClassNotFoundException | RuntimeException | LinkageError
                | StackOverflowError error) {
            throw new UndecodableException(error);
        }
        parts.put(Parts.TIMEOUT, stored.timeout);
        parts.values().removeIf(Objects::isNull);
        return parts;
    }

    /** Throws unless each attribute of a stream can be read. */
    void requireIntact(byte[] stream) throws UndecodableException {
        try {
            if (PartReader.read(stream, attributeClasses).values().stream()
                    .anyMatch(Unreadable.class::isInstance)) {
                throw new IOException("an attribute cannot be read back");
            }
        } catch (IOException | StackOverflowError error) {
            throw new UndecodableException(error);
        }
    }

    /** Keeps those that a save can carry along, and logs all. */
    private void sortOutUnreadable(Map<String, Object> parts) throws IOException {
        Set<byte[]> kept = new HashSet<>();
        for (Map.Entry<String, Object> part : parts.entrySet()) {
            if (part.getValue() instanceof Unreadable) {
                Unreadable value = (Unreadable) part.getValue();
                String name = "\"" + part.getKey().trim() + "\"";
                if (Parts.IDENTITY.contains(part.getKey())) {
                    throw new IOException("the login in " + name + " lacks " + value.reason);
                }
                kept.add(value.stream);
                boolean fits = Parts.isAttribute(part.getKey())
                        && kept.stream().mapToLong(bytes -> bytes.length).sum() <= CARRIED_LEN_MAX;
                warnOnce("session attribute " + name + " lacks " + value.reason + ", so it is "
                        + (fits ? "hidden, and kept for other versions" : "dropped"));
                part.setValue(fits ? value : null);
            }
        }
    }

    private void warnOnce(String message) {
        if (warned.size() < WARNINGS_MAX && warned.add(message)) {
            log.warn(message);
        }
    }

    private static byte[] serializeParts(Map<String, Object> parts, Predicate<String> isWanted,
            Outline outline) throws IOException {
        List<Object> objects = new ArrayList<>();
        parts.forEach((name, value) -> {
            if (isWanted.test(name)) {
                Collections.addAll(objects, name, value);
            }
        });
        objects.add(0, objects.size() / 2);
        return toBytes(outline, objects.toArray());
    }

    private static byte[] toBytes(Outline outline, Object... objects) throws IOException {
        return serialize(ByteArrayOutputStream::new, outline, objects).toByteArray();
    }

    /** Tries again while another page changes a collection, because pages hold no lock. */
    private static <T extends OutputStream> T serialize(Supplier<T> streams, Outline outline,
            Object... objects) throws IOException {
        long began = System.nanoTime();
        while (true) {
            T stream = streams.get();
            try (ObjectOutputStream out = new PartStream(stream, outline)) {
                for (Object object : objects) {
                    out.writeObject(object);
                }
                out.flush();
                return stream;
            } catch (ConcurrentModificationException | IndexOutOfBoundsException error) {
                if (NANOSECONDS.toMillis(System.nanoTime() - began) > RETRY_MS) {
                    throw new IOException(error);
                }
                Thread.yield();
            } catch (RuntimeException | LinkageError | StackOverflowError error) {
                throw new IOException(error);
            }
        }
    }

    /** Hashes bytes without keeping them. */
    private static final class DigestStream extends OutputStream {
        private final MessageDigest sha;

        DigestStream() {
            try {
                sha = MessageDigest.getInstance("SHA-256");
            } catch (NoSuchAlgorithmException error) {
                throw new AssertionError("every Java platform has SHA-256", error);
            }
        }

        @Override
        public void write(int next) {
            sha.update((byte) next);
        }

        @Override
        public void write(byte[] bytes, int start, int length) {
            sha.update(bytes, start, length);
        }

        long digest() {
            return ByteBuffer.wrap(sha.digest()).getLong();
        }
    }

    /**
     * Fills an outline unless that is null, and clears the password in the temporary object that
     * stands for a principal of Tomcat 9.
     */
    private static final class PartStream extends ObjectOutputStream {
        private final Outline outline;

        PartStream(OutputStream out, Outline outline) throws IOException {
            super(out);
            this.outline = outline;
            if (outline != null) {
                outline.clear();
            }
            enableReplaceObject(true);
        }

        @Override
        public void writeInt(int number) throws IOException {
            if (outline != null) {
                outline.addNumber(number);
            }
            super.writeInt(number);
        }

        @Override
        protected Object replaceObject(Object object) {
            if (outline != null) {
                outline.addObject(object);
            }
            if (object != null && object.getClass().getName().equals(PRINCIPAL_PROXY)) {
                HiddenField password = new HiddenField(object.getClass(), "password");
                if (password.exists()) {
                    password.set(object, null);
                }
            }
            return object;
        }
    }
}
