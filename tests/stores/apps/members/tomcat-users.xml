<tomcat-users>
  <user username="ada" password="for-tests" roles="member"/>
</tomcat-users>
