<!-- Count.java behind a FORM login. -->
<web-app xmlns="http://java.sun.com/xml/ns/javaee" version="3.0">
  <security-constraint>
    <web-resource-collection>
      <web-resource-name>all pages</web-resource-name>
      <url-pattern>/*</url-pattern>
    </web-resource-collection>
    <auth-constraint><role-name>member</role-name></auth-constraint>
  </security-constraint>
  <login-config>
    <auth-method>FORM</auth-method>
    <form-login-config>
      <form-login-page>/form</form-login-page>
      <form-error-page>/form</form-error-page>
    </form-login-config>
  </login-config>
  <security-role><role-name>member</role-name></security-role>
</web-app>
