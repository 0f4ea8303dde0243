package raftcached.tomcat;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.regex.Pattern;
import org.apache.catalina.Context;
import org.apache.catalina.session.ManagerBase;

/**
 * The attributes of the {@code Manager} element. They are checked at the start, because Tomcat
 * only logs an exception from a setter. Numbers and booleans also have a setter for text, which
 * Tomcat prefers: its own conversion skips a malformed number, and reads "yes" as false.
 */
public abstract class ManagerOptions extends ManagerBase {
    private static final String REGEX = "a regular expression";
    private static final int LOCK_TIMEOUT_MAX = 3600;

    /** The message for each option whose text was malformed. */
    private final Map<String, String> mistakes = new TreeMap<>();
    private String address = "127.0.0.1:11211";
    private String username;
    private String password;
    private String passwordFile;
    private String keyPrefix;
    private String staticFiles = ".*\\.(css|js|mjs|map|ico|png|gif|jpe?g|svg|webp|avif|woff2?|ttf)";
    private int operationTimeout = 3000;
    private int maxLocalSessions = 10_000;
    private int newSessionTimeout;
    private int lockTimeout = 10;
    private Pattern localAttributes = Pattern.compile("");
    private boolean msmCompatible;
    private String msmNodeId;

    ManagerOptions() {
    }

    public String getAddress() {
        return address;
    }

    /** Sets the agent's {@code HOST:PORT}, or the absolute path of its Unix socket. */
    public void setAddress(String address) {
        this.address = address;
    }

    /** Sets the user, as in the agent's {@code --auth-file}. */
    public void setUsername(String username) {
        this.username = username;
    }

    /** Sets the password. There is no getter, which JMX would publish. */
    public void setPassword(String password) {
        this.password = password;
    }

    /** Sets a file whose first line is the password, relative to {@code CATALINA_BASE}. */
    public void setPasswordFile(String passwordFile) {
        this.passwordFile = passwordFile;
    }

    /** Returns the text before the ID in each key. */
    public String getKeyPrefix() {
        if (keyPrefix != null) {
            return keyPrefix;
        }
        Context context = getContext();
        if (msmCompatible) {
            return context.getWebappVersion().isEmpty() ? "" : context.getWebappVersion() + "_";
        }
        String path = context.getPath().isEmpty() ? "/" : context.getPath();
        return "sess:" + escape(context.getParent().getName()) + ":" + escape(path) + ":";
    }

    /** Replaces {@code sess:HOST:CONTEXT:}. Applications with one prefix share their logins. */
    public void setKeyPrefix(String keyPrefix) {
        this.keyPrefix = keyPrefix;
    }

    public String getStaticFiles() {
        return staticFiles;
    }

    /** Sets a regular expression for the paths that load a session only on demand. */
    public void setStaticFiles(String staticFiles) {
        parse("staticFiles", staticFiles, REGEX,
                () -> this.staticFiles = Pattern.compile(staticFiles).pattern());
    }

    public int getOperationTimeout() {
        return operationTimeout;
    }

    /** Sets the milliseconds that a command may take, including reconnection. */
    public void setOperationTimeout(int operationTimeout) {
        this.operationTimeout = operationTimeout;
    }

    public void setOperationTimeout(String text) {
        parseNumber("operationTimeout", text, this::setOperationTimeout);
    }

    public int getMaxLocalSessions() {
        return maxLocalSessions;
    }

    /** Sets how many sessions stay in the heap between their requests. */
    public void setMaxLocalSessions(int maxLocalSessions) {
        this.maxLocalSessions = maxLocalSessions;
    }

    public void setMaxLocalSessions(String text) {
        parseNumber("maxLocalSessions", text, this::setMaxLocalSessions);
    }

    public int getNewSessionTimeout() {
        return newSessionTimeout;
    }

    /** Sets the seconds that an anonymous session lasts until its cookie comes back; 0 is off. */
    public void setNewSessionTimeout(int newSessionTimeout) {
        this.newSessionTimeout = newSessionTimeout;
    }

    public void setNewSessionTimeout(String text) {
        parseNumber("newSessionTimeout", text, this::setNewSessionTimeout);
    }

    public int getLockTimeout() {
        return lockTimeout;
    }

    /** Sets the seconds for which a page may hold up its user's pages on other Tomcats. */
    public void setLockTimeout(int lockTimeout) {
        this.lockTimeout = lockTimeout;
    }

    public void setLockTimeout(String text) {
        parseNumber("lockTimeout", text, this::setLockTimeout);
    }

    public String getLocalAttributes() {
        return localAttributes.pattern();
    }

    /** Sets a regular expression for the names of the attributes that stay on their Tomcat. */
    public void setLocalAttributes(String text) {
        parse("localAttributes", text, REGEX, () -> localAttributes = Pattern.compile(text));
    }

    public boolean getMsmCompatible() {
        return msmCompatible;
    }

    /** Chooses the keys of memcached-session-manager, and values that it can read. */
    public void setMsmCompatible(boolean msmCompatible) {
        this.msmCompatible = msmCompatible;
    }

    public void setMsmCompatible(String text) {
        parseBoolean("msmCompatible", text, this::setMsmCompatible);
    }

    public String getMsmNodeId() {
        return msmNodeId;
    }

    /** Sets the node ID that memcached-session-manager expects in session IDs, such as n1. */
    public void setMsmNodeId(String msmNodeId) {
        this.msmNodeId = msmNodeId;
    }

    @Override
    public void setSessionAttributeNameFilter(String text) {
        parse("sessionAttributeNameFilter", text, REGEX,
                () -> super.setSessionAttributeNameFilter(text));
    }

    @Override
    public void setSessionAttributeValueClassNameFilter(String text) {
        parse("sessionAttributeValueClassNameFilter", text, REGEX,
                () -> super.setSessionAttributeValueClassNameFilter(text));
    }

    boolean isLocalAttribute(String name) {
        return !name.isEmpty() && localAttributes.matcher(name).matches();
    }

    /** Checks the options, without connecting, so that Tomcat may start before its agent. */
    SessionStore openStore() {
        if (!mistakes.isEmpty()) {
            throw new IllegalArgumentException(String.join("; ", mistakes.values()));
        }
        requirePrintable("keyPrefix", getKeyPrefix());
        requirePrintable("msmNodeId", msmNodeId);
        requirePrintable("jvmRoute", getJvmRoute());
        requireAtLeast("operationTimeout", operationTimeout, 100);
        requireAtLeast("maxLocalSessions", maxLocalSessions, 1);
        requireAtLeast("newSessionTimeout", newSessionTimeout, 0);
        if (lockTimeout < 0 || lockTimeout > LOCK_TIMEOUT_MAX) {
            throw new IllegalArgumentException(
                    "lockTimeout is " + lockTimeout + ": give 0 to " + LOCK_TIMEOUT_MAX);
        }
        Client client = new Client(new Address(address.trim()), credentials(), operationTimeout);
        return new SessionStore(client, getKeyPrefix());
    }

    private String credentials() {
        if (username == null && password == null && passwordFile == null) {
            return null;
        }
        if (username == null || (password == null) == (passwordFile == null)) {
            throw new IllegalArgumentException(
                    "the login is incomplete: give username, and either password or passwordFile");
        }
        String secret = password == null ? readPassword() : password;
        if (!username.matches("\\S+") || secret.isEmpty()) {
            throw new IllegalArgumentException("the login of \"" + username
                    + "\" is invalid: give a username without spaces, and a non-empty password");
        }
        return username + " " + secret;
    }

    private String readPassword() {
        Path file = Paths.get(System.getProperty("catalina.base", "")).resolve(passwordFile);
        try {
            String text = new String(Files.readAllBytes(file), UTF_8);
            return text.replaceFirst("^\uFEFF", "").split("[\r\n]", 2)[0];
        } catch (IOException error) {
            throw new IllegalArgumentException("cannot read passwordFile: " + error, error);
        }
    }

    private void parseNumber(String name, String text, IntConsumer setter) {
        parse(name, text, "a whole number up to " + Integer.MAX_VALUE,
                () -> setter.accept(Integer.parseInt(text.trim())));
    }

    private void parseBoolean(String name, String text, Consumer<Boolean> setter) {
        parse(name, text, "true or false", () -> {
            if (!text.trim().matches("(?i)true|false")) {
                throw new IllegalArgumentException(text);
            }
            setter.accept(Boolean.parseBoolean(text.trim()));
        });
    }

    /** Keeps the failure of an assignment for the start, unless that is over, as with JMX. */
    private void parse(String name, String text, String expected, Runnable assignment) {
        try {
            assignment.run();
            mistakes.remove(name);
        } catch (IllegalArgumentException error) {
            if (getState().isAvailable()) {
                throw new IllegalArgumentException(mistake(name, text, expected), error);
            }
            mistakes.put(name, mistake(name, text, expected));
        }
    }

    private static String mistake(String name, String text, String expected) {
        return name + " is \"" + text + "\": give " + expected;
    }

    private static void requirePrintable(String name, String text) {
        if (text != null && !text.matches("[!-~]*")) {
            throw new IllegalArgumentException(
                    mistake(name, text, "printable ASCII characters without spaces"));
        }
    }

    private static void requireAtLeast(String name, int value, int least) {
        if (value < least) {
            throw new IllegalArgumentException(name + " is " + value + ": give at least " + least);
        }
    }

    private static String escape(String name) {
        StringBuilder escaped = new StringBuilder();
        for (byte next : name.getBytes(UTF_8)) {
            boolean isPlain = next > ' ' && next <= '~' && next != ':' && next != '%';
            escaped.append(isPlain ? String.valueOf((char) next) : String.format("%%%02X", next));
        }
        return escaped.toString();
    }
}
