"use strict";

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { fastifyCookie } = require("@fastify/cookie");
const { fastify } = require("fastify");
const session = require("raftcached/fastify");
const { Browser, Pause } = require("./browser");
const { FakeServer } = require("./fake-server");

/** @typedef {(request: any, reply: any) => Promise<unknown>} Page */

/**
 * Starts an application with `page` at `/page`, and logs in as ann.
 *
 * @param {import("node:test").TestContext} t
 * @param {Page} page
 */
async function shop(t, page) {
  const store = await FakeServer.start(t);
  const app = fastify({ forceCloseConnections: true });
  app.register(fastifyCookie).register(session, {
    address: store.address,
    secret: "s".repeat(32),
    saveUninitialized: false,
    cookie: { secure: false, maxAge: 3_600_000 },
  });
  app.setErrorHandler(async (/** @type {Error} */ error, _request, reply) => {
    // The plugin sets the status for its own errors.
    if (error.name !== "StoreError") reply.code(500);
    return `sorry: ${error}`;
  });
  /** @type {Record<string, Page>} */
  const pages = {
    page,
    who: async (request) => request.session.user ?? "guest",
    logout: (request) => request.session.destroy().then(() => ""),
    login: (request) => request.session.regenerate().then(() => (request.session.user = "ann")),
  };
  for (const [name, handler] of Object.entries(pages)) app.get(`/${name}`, handler);
  await app.listen({ host: "127.0.0.1", port: 0 });
  t.after(() => app.close());
  const browser = new Browser(app.server);
  assert.equal(await browser.get("/login"), "200 ann");
  store.lines = [];
  return { store, browser };
}

test("an unchanged page only reads, and renews the cookie with the item", async (t) => {
  const { store, browser } = await shop(t, async () => {});
  assert.equal((await browser.open("/who")).headers.get("set-cookie"), null);
  assert.equal(store.lines.length, 1);
  for (const item of store.items.values()) item.ttl = 100;
  const before = Date.now();
  const cookie = String((await browser.open("/who")).headers.get("set-cookie"));
  assert(Date.parse(cookie.replace(/.*Expires=([^;]+).*/, "$1")) > before + 3_658_000, cookie);
  assert(Date.parse(store.sessions[0].cookie.expires) >= before + 3_660_000);
  assert.deepEqual(Object.keys(store.sessions[0]), ["cookie", "__fastifySessionMetadata", "user"]);
});

test("a failure gives the error page, and keeps the session", async (t) => {
  const { store, browser } = await shop(t, async (request, reply) => {
    request.session.user = "bob";
    return reply.redirect("/who");
  });
  const { cookie } = browser;
  for (const [pattern, path, status] of /** @type {const} */ ([
    [/^mg/, "/who", 503],
    [/^cas/, "/page", 500],
    [/^cas/, "/login", 500],
    [/^md/, "/logout", 500],
  ])) {
    store.refuse(pattern);
    assert.match(await browser.get(path), RegExp(`^${status} sorry`));
    store.refuse(/^$/);
    assert.deepEqual([await browser.get("/who"), browser.cookie], ["200 ann", cookie]);
  }
});

test("the old cookie ends with a rotation, and does not delete the new one", async (t) => {
  const { browser } = await shop(t, async () => {});
  const {
    cookie,
    cookies: { sessionId },
  } = browser;
  await browser.get("/login");
  browser.cookies = { sessionId };
  assert.deepEqual([await browser.get("/who"), browser.cookie], ["200 guest", cookie]);
});

test("a rotation with an unknown outcome is no logout", async (t) => {
  const { store, browser } = await shop(t, (request) => request.session.regenerate(["user"]));
  for (const isApplied of [true, false]) {
    store.refuse(/^cas/);
    store.once(/^cas/, (_, run) => void (isApplied && run()));
    assert.match(await browser.get("/page"), /^500 sorry/);
    store.refuse(/^mg/);
    assert.match(await browser.get("/who"), /^503 sorry/);
    store.refuse(/^$/);
    assert.deepEqual(
      [await browser.get("/who"), await browser.get("/who")],
      ["200 ann", "200 ann"],
    );
    assert.deepEqual(Object.keys(browser.cookies), ["sessionId"]);
  }
});

test("the application can delete the cookie", async (t) => {
  const { browser } = await shop(t, async (request, reply) => {
    await request.session.destroy();
    return reply.clearCookie("sessionId").send();
  });
  await browser.get("/page");
  assert.equal(browser.cookie, "");
});

for (const slow of ["read", "change", "rotate"]) {
  for (const [other, user] of Object.entries({ "/logout": "guest", "/login": "ann" })) {
    test(`a slow ${slow} after ${other} leaves ${user}`, async (t) => {
      const pause = new Pause();
      const { store, browser } = await shop(t, async (request) => {
        await pause.wait();
        if (slow === "change") request.session.changed = true;
        if (slow === "rotate") await request.session.regenerate(["user"]);
        return "";
      });
      const response = browser.open("/page");
      await pause.reached;
      await browser.get(other);
      const stored = store.sessions;
      pause.resume();
      assert.equal((await response).status, slow === "rotate" ? 500 : 200);
      assert.deepEqual([await browser.get("/who"), store.sessions], [`200 ${user}`, stored]);
    });
  }
}
