<Context>
  <!-- This line puts the sessions into raftcached. compose.yml sets the address. -->
  <Manager className="raftcached.tomcat.SessionManager" address="${agent}"/>
  <!-- The shop has no tag libraries, and starts much faster without the search for them. -->
  <JarScanner scanClassPath="false"/>
  <CookieProcessor sameSiteCookies="lax"/>
  <Valve className="org.apache.catalina.authenticator.FormAuthenticator" landingPage="/"/>
</Context>
