package raftcached;

import de.javakaffee.web.msm.MemcachedBackupSessionManager;
import de.javakaffee.web.msm.MemcachedSessionService;
import de.javakaffee.web.msm.MemcachedSessionService.SessionManager;
import de.javakaffee.web.msm.integration.TestUtils;
import de.javakaffee.web.msm.integration.TomcatBuilder;
import java.io.File;
import java.security.Security;
import javax.security.auth.message.config.AuthConfigFactory;
import org.apache.catalina.Context;
import org.apache.catalina.Engine;
import org.apache.catalina.Valve;
import org.apache.catalina.authenticator.AuthenticatorBase;
import org.apache.catalina.authenticator.jaspic.AuthConfigFactoryImpl;
import org.apache.catalina.startup.Tomcat;
import org.apache.tomcat.util.descriptor.web.LoginConfig;
import org.apache.tomcat.util.descriptor.web.SecurityCollection;
import org.apache.tomcat.util.descriptor.web.SecurityConstraint;

/** A Tomcat 9 for memcached-session-manager's own tests, which come without one. */
public class EmbeddedTomcat extends TomcatBuilder<Tomcat> {
    static {
        Security.setProperty(AuthConfigFactory.DEFAULT_FACTORY_SECURITY_PROPERTY, AuthConfigFactoryImpl.class.getName());
    }

    private final Tomcat tomcat = new Tomcat();
    private Context context;

    /** Makes a Tomcat whenever a test wants one. */
    public static TestUtils<EmbeddedTomcat> makers() {
        return new TestUtils<>() {
            @Override
            public EmbeddedTomcat tomcatBuilder() {
                return new EmbeddedTomcat();
            }
        };
    }

    @Override
    public EmbeddedTomcat buildAndStart() throws Exception {
        tomcat.setBaseDir(System.getProperty("java.io.tmpdir") + "/tomcat-" + port);
        tomcat.setPort(port);
        tomcat.getConnector().setProperty("bindOnInit", "false");
        // MBean names must not collide with those of another Tomcat in this process.
        tomcat.getEngine().setName("tomcat-" + port);
        tomcat.getEngine().setJvmRoute(jvmRoute);
        tomcat.addUser(USER_NAME, PASSWORD);
        tomcat.addRole(USER_NAME, ROLE_NAME);

        SessionManager manager = createSessionManager();
        context = tomcat.addWebapp(CONTEXT_PATH, new File(System.getProperty("webapp")).getAbsolutePath());
        context.setManager(manager);
        context.setBackgroundProcessorDelay(1);
        context.setCookies(cookies);
        if (loginType != null) {
            protect();
        }
        // Set the timeout after `setManager`, which applies the timeout of the web application.
        manager.setMaxInactiveInterval(sessionTimeout);
        manager.setProcessExpiresFrequency(1);
        configure(manager.getMemcachedSessionService());
        tomcat.start();
        return this;
    }

    private void protect() {
        SecurityCollection everything = new SecurityCollection();
        everything.addPattern("/*");
        SecurityConstraint constraint = new SecurityConstraint();
        constraint.addCollection(everything);
        constraint.addAuthRole(ROLE_NAME);
        context.addConstraint(constraint);
        context.addSecurityRole(ROLE_NAME);
        boolean isForm = loginType == TestUtils.LoginType.FORM;
        context.setLoginConfig(isForm ? new LoginConfig("FORM", null, "/login", "/error") : new LoginConfig("BASIC", null, null, null));
    }

    /** Applies the settings that a test has chosen, and those that all tests expect. */
    private void configure(MemcachedSessionService service) {
        service.setMemcachedNodes(memcachedNodes);
        service.setFailoverNodes(failoverNodes);
        service.setEnabled(enabled);
        service.setSticky(sticky);
        if (lockingMode != null) {
            service.setLockingMode(lockingMode.name());
            service.setLockExpiration(lockExpire);
        }
        service.setMemcachedProtocol(memcachedProtocol);
        service.setUsername(username);
        service.setStorageKeyPrefix(storageKeyPrefix);
        String transcoder = transcoderFactoryClassName;
        service.setTranscoderFactoryClass(transcoder != null ? transcoder : DEFAULT_TRANSCODER_FACTORY);
        service.setSessionBackupAsync(false);
        service.setSessionBackupTimeout(100);
        service.setRequestUriIgnorePattern(".*\\.(png|gif|jpg|css|js|ico)$");
    }

    @Override
    public void stop() throws Exception {
        tomcat.stop();
    }

    @Override
    public Context getContext() {
        return context;
    }

    @Override
    public SessionManager getManager() {
        return (SessionManager) context.getManager();
    }

    @Override
    public MemcachedSessionService getService() {
        return getManager().getMemcachedSessionService();
    }

    @Override
    public Engine getEngine() {
        return tomcat.getEngine();
    }

    @Override
    public void setChangeSessionIdOnAuth(boolean changes) {
        Valve first = context.getPipeline().getFirst();
        if (first instanceof AuthenticatorBase) {
            ((AuthenticatorBase) first).setChangeSessionIdOnAuthentication(changes);
        }
    }

    @Override
    protected SessionManager createSessionManager() {
        return new MemcachedBackupSessionManager();
    }
}
