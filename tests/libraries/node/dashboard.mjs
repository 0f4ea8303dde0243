// Parse Dashboard, which calls express-session and Passport itself, in an ES module.
import express from "express";
import ParseDashboard from "parse-dashboard";
import session from "raftcached/express";

const [port, address] = process.argv.slice(2);
const dashboard = new ParseDashboard({
  apps: [{ appName: "shop", appId: "shop", masterKey: "key", serverURL: "/parse" }],
  users: [{ user: "ann", pass: "right" }],
});
express()
  .use(session({ address, secret: "secret", saveUninitialized: false }))
  .use("/dashboard", dashboard)
  .listen(Number(port), "127.0.0.1");
