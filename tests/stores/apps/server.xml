<!-- One Tomcat. -->
<Server port="-1">
  <Service name="Catalina">
    <Connector port="${port}" address="127.0.0.1" />
    <Engine name="Catalina" defaultHost="localhost" jvmRoute="t1">
      <Host name="localhost" appBase="webapps"></Host>
    </Engine>
  </Service>
</Server>
