<%@ page contentType="text/html; charset=utf-8" session="false" %>
<% response.setHeader("Cache-Control", "no-store"); %>
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/shop.css">
<title>Log in to the raft shop</title>
<form class="card" method="post" action="/j_security_check">
  <h1>The raft shop</h1>
  <p>This form came from <b><%= System.getenv("HOSTNAME") %></b>. Either Tomcat can finish the
    login. The user and the password are both <code>demo</code>.</p>
  <label>User <input name="j_username" value="demo" required></label>
  <label>Password <input name="j_password" value="demo" type="password" required></label>
  <p role="alert">${param.failed == null ? "" : "The user or the password is wrong."}</p>
  <button id="login" autofocus>Log in</button>
</form>
</html>
