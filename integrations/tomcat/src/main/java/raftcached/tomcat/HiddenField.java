package raftcached.tomcat;

import java.lang.reflect.Field;
import org.apache.catalina.LifecycleException;

/** A field of Tomcat that has no public accessor. */
final class HiddenField {
    private final String description;
    private Field field;

    HiddenField(Class<?> owner, String name) {
        description = owner.getName() + "." + name;
        try {
            field = owner.getDeclaredField(name);
            field.setAccessible(true);
        } catch (NoSuchFieldException | RuntimeException error) {
            field = null;
        }
    }

    boolean exists() {
        return field != null;
    }

    void require() throws LifecycleException {
        if (!exists()) {
            throw new LifecycleException("cannot save sessions before responses leave, because "
                    + description + " is inaccessible: use Tomcat 9, 10.1 or 11 on the class path");
        }
    }

    Object get(Object owner) {
        try {
            return field.get(owner);
        } catch (IllegalAccessException error) {
            throw new AssertionError(description + " was made accessible", error);
        }
    }

    void set(Object owner, Object value) {
        try {
            field.set(owner, value);
        } catch (IllegalAccessException error) {
            throw new AssertionError(description + " was made accessible", error);
        }
    }
}
