<tomcat-users>
  <user username="demo" password="demo" roles="customer"/>
</tomcat-users>
