<Server port="-1">
  <Service name="Catalina">
    <Connector port="${http}" address="127.0.0.1">
      <UpgradeProtocol className="org.apache.coyote.http2.Http2Protocol"/>
    </Connector>
    <Connector port="${ajp}" address="127.0.0.1" protocol="AJP/1.3" secretRequired="false"/>
    <Engine name="Catalina" defaultHost="localhost" backgroundProcessorDelay="1">
      <Realm className="org.apache.catalina.realm.MemoryRealm"/>
      <Host name="localhost" appBase="webapps"><!-- valves --></Host>
      <Host name="second.test" appBase="second"/>
    </Engine>
  </Service>
</Server>
