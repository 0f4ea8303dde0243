"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { Readable, pipeline } = require("node:stream");
const { test } = require("node:test");
const { promisify } = require("node:util");
const compression = require("compression");
const express = require("express");
const session = require("raftcached/express");
const { Browser, Pause } = require("./browser");
const { FakeServer } = require("./fake-server");

/** @typedef {(request: any, response: any, next: Function) => unknown} Page */

const ERROR_PAGE = /^500 sorry: the session could not be/;
const CHUNK = Buffer.alloc(1 << 16, "x");

/** @param {any} request */
const regenerate = (request) => promisify(request.session.regenerate).call(request.session);

/**
 * Starts an application with `page` at `/page`, and logs in as ann.
 *
 * @param {import("node:test").TestContext} t
 * @param {Page} page
 * @param {Partial<session.Options> & { compress?: string }} [more]
 */
async function shop(t, page, { compress, ...options } = {}) {
  const store = await FakeServer.start(t);
  const { address } = store;
  const sessions = session({ address, secret: "secret", saveUninitialized: false, ...options });
  const app = express().set("env", "test");
  const compressor = compression({ threshold: 0, filter: () => true });
  if (compress === "before") app.use(compressor);
  app.use(sessions);
  if (compress === "after") app.use(compressor);
  /** @type {Record<string, Page>} */
  const pages = {
    page,
    who: (request, response) => response.send(request.session.user ?? "guest"),
    logout: (request, response) => request.session.destroy(() => response.redirect("/who")),
    async login(request, response) {
      await regenerate(request);
      request.session.user = "ann";
      response.redirect("/who");
    },
  };
  const router = express.Router();
  for (const [name, handler] of Object.entries(pages)) router.get(`/${name}`, handler);
  /** @type {express.ErrorRequestHandler} */
  const sorry = (error, _request, response, next) => {
    if (response.headersSent) return next(error);
    setImmediate(() => response.status(error.status ?? 500).send(`sorry: ${error.message}`));
  };
  const server = app.use(sorry, router.use(sorry)).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  const browser = new Browser(server);
  assert.match(await browser.get("/login"), /^302/);
  store.lines = [];
  return { store, browser, sessions };
}

/** @type {Record<string, Page>} */
const OUTPUTS = {
  send: (_, response) => response.send("ab"),
  writeHead: (_, response) => response.writeHead(200, { "content-length": 2 }).end("ab"),
  flushHeaders: (_, response) => (response.flushHeaders(), response.end("ab")),
  pipe: (_, response) => Readable.from(["a", "b"]).pipe(response),
  pipeline: (_, response) => pipeline(Readable.from(["a", "b"]), response, () => {}),
  file: (_, response) => response.sendFile(__filename, { start: 1, end: 2, dotfiles: "allow" }),
  callback: (_, response) => response.write("a", () => response.end("b")),
  ticks: (_, response) => (response.write("a"), setImmediate(() => response.end("b"))),
};

for (const compress of ["never", "before", "after"]) {
  for (const [name, output] of Object.entries(OUTPUTS)) {
    // The compression middleware drops the callbacks of writes.
    if (name === "callback" && compress !== "never") continue;
    test(`${name} follows the save, or gives the error page (compression ${compress})`, async (t) => {
      /** @type {Page} */
      const page = (request, response, next) => {
        request.session.count = (request.session.count ?? 0) + 1;
        output(request, response.cookie("other", "1"), next);
      };
      const { store, browser } = await shop(t, page, { compress });
      const { cookie } = browser;
      store.refuse(/^cas/);
      assert.match(await browser.get("/page"), ERROR_PAGE);
      assert.equal(browser.cookie, cookie);
      store.refuse(/^$/);
      assert.equal(await browser.get("/page"), name === "file" ? "200 us" : "200 ab");
      assert.equal(store.sessions[0].count, 1);
    });
  }

  test(`a download waits for the save, and resumes (compression ${compress})`, async (t) => {
    const [pause, chunkCount] = [new Pause(), 200];
    let producedCount = 0;
    function* chunks() {
      for (; producedCount < chunkCount; producedCount++) yield CHUNK;
    }
    /** @type {Page} */
    const page = (request, response) => {
      request.session.isDownloading = true;
      Readable.from(chunks(), { objectMode: false }).pipe(response);
    };
    const { store, browser } = await shop(t, page, { compress });
    store.once(/^cas/, (_, run) => pause.wait().then(run));
    const download = browser.open("/page");
    await pause.reached;
    assert.equal(await browser.get("/who"), "200 ann");
    // A compressor above the middleware has a buffer of its own, which takes all of this body.
    if (compress !== "after") assert(producedCount < 5, `${producedCount} chunks`);
    pause.resume();
    assert.equal((await (await download).arrayBuffer()).byteLength, chunkCount * CHUNK.length);
  });

  test(`an event arrives while its stream is open (compression ${compress})`, async (t) => {
    const pause = new Pause();
    /** @type {Page} */
    const page = async (request, response) => {
      request.session.first = true;
      response.write("first");
      response.flush?.();
      await pause.wait();
      request.session.last = true;
      response.end();
    };
    const { store, browser } = await shop(t, page, { compress });
    const reader = (await browser.open("/page")).body?.getReader();
    assert.equal(new TextDecoder().decode((await reader?.read())?.value), "first");
    assert(store.sessions[0].first);
    pause.resume();
    assert((await reader?.read())?.done);
    assert(store.sessions[0].last);
  });
}

test("a failed save after the headers breaks the response", async (t) => {
  const { store, browser } = await shop(t, (request, response) => {
    response.write("a");
    request.session.late = true;
    response.end();
  });
  store.refuse(/^cas/);
  await assert.rejects(browser.get("/page"), TypeError);
});

test("a second response does not corrupt the first", async (t) => {
  const { browser } = await shop(t, (request, response, next) => {
    request.session.changed = true;
    response.send("first");
    response.status(400).send("the second");
    next();
  });
  assert.equal(await browser.get("/page"), "200 first");
});

test("what cannot be stored or sent gives the error page", async (t) => {
  const { browser } = await shop(t, (request, response) => {
    request.session.value = request.query.big ? 1n : 1;
    response.writeHead(request.query.big ? 200 : 7).end();
  });
  assert.match(await browser.get("/page?big=1"), ERROR_PAGE);
  assert.match(await browser.get("/page"), /^500 sorry: Invalid status/);
});

test("an unchanged page only reads, and renews a rolling cookie with the item", async (t) => {
  const options = { rolling: true, resave: true, cookie: { maxAge: 3_600_000 } };
  const { store, browser } = await shop(t, () => {}, options);
  assert.equal((await browser.open("/who")).headers.get("set-cookie"), null);
  assert.equal(store.lines.length, 1);
  for (const item of store.items.values()) item.ttl = 100;
  const before = Date.now();
  const cookie = String((await browser.open("/who")).headers.get("set-cookie"));
  assert(Date.parse(cookie.replace(/.*Expires=([^;]+).*/, "$1")) > before + 3_658_000, cookie);
});

test("a failed read, login or logout keeps the session", async (t) => {
  const { store, browser } = await shop(t, () => {}, { unset: "destroy" });
  const { cookie } = browser;
  for (const [pattern, path, status] of /** @type {const} */ ([
    [/^mg/, "/who", 503],
    [/^add/, "/login", 500],
    [/^md/, "/login", 500],
    [/^md/, "/logout", 500],
  ])) {
    store.refuse(pattern);
    assert.match(await browser.get(path), RegExp(`^${status} sorry`));
    store.refuse(/^$/);
    assert.deepEqual([await browser.get("/who"), browser.cookie], ["200 ann", cookie]);
  }
});

test("a rotation whose deletion has an unknown outcome is no logout", async (t) => {
  const { store, browser } = await shop(t, () => {});
  store.refuse(/^md/);
  store.once(/^md sess:/, (_, run) => void run());
  assert.match(await browser.get("/login"), ERROR_PAGE);
  assert.equal(await browser.get("/who"), "200 ann");
});

test("a page that handles a failed save keeps its own response", async (t) => {
  const { store, browser } = await shop(t, (request, response) => {
    request.session.changed = true;
    request.session.save(() => response.status(413).send("too much"));
  });
  store.refuse(/^cas/);
  assert.equal(await browser.get("/page"), "413 too much");
});

test("the response waits for actions that the page does not wait for", async (t) => {
  const { store, browser } = await shop(t, (request, response) => {
    request.session.regenerate();
    request.session.user = "bob";
    request.session.save();
    request.session.count = 1;
    response.end();
  });
  await browser.get("/page");
  assert.deepEqual(
    store.sessions.map(({ user, count }) => [user, count]),
    [["bob", 1]],
  );
  assert.equal(await browser.get("/who"), "200 bob");
});

test("`unset` deletes the session", async (t) => {
  /** @type {Page} */
  const page = (request, response) => ((request.session = null), response.end());
  const { store, browser } = await shop(t, page, { unset: "destroy" });
  await browser.get("/page");
  assert.deepEqual(store.sessions, []);
});

for (const [slow, others, status, user] of /** @type {const} */ ([
  ["change", ["/logout"], 200, "guest"],
  ["change", ["/login"], 200, "ann"],
  ["rotate", ["/logout"], 200, "guest"],
  ["rotate", ["/login"], 200, "ann"],
  ["rotate", ["/login", "/logout"], 200, "guest"],
  ["empty", ["/login"], 500, "ann"],
  ["destroy", ["/login"], 500, "ann"],
])) {
  test(`a slow ${slow} after ${others} leaves ${user}`, async (t) => {
    const pause = new Pause();
    /** @type {Page} */
    const page = async (request, response) => {
      await pause.wait();
      if (slow === "change") request.session.changed = true;
      else if (slow === "destroy") request.session.destroy();
      else await regenerate(request);
      if (slow === "rotate") request.session.user = "ann";
      response.end();
    };
    const { store, browser } = await shop(t, page, { cookie: { maxAge: 60_000 } });
    const response = browser.open("/page");
    await pause.reached;
    for (const path of others) await browser.get(path);
    pause.resume();
    assert.equal((await response).status, status);
    assert.equal((await response).headers.has("set-cookie"), slow === "rotate" && user === "ann");
    assert.equal(await browser.get("/who"), `200 ${user}`);
    if (user === "guest") assert.deepEqual(store.sessions, []);
  });
}

test("a WebSocket server and a job can use the session", async (t) => {
  const { store, browser, sessions } = await shop(t, () => {});
  /** @type {any} */
  const request = { url: "/", headers: { cookie: browser.cookie } };
  await promisify(sessions)(request, /** @type {any} */ ({}));
  request.session.user = "bob";
  await promisify(request.session.save).call(request.session);
  assert.equal(await browser.get("/who"), "200 bob");
  const data = await promisify(sessions.store.get).call(sessions.store, request.sessionID);
  assert(data);
  await promisify(sessions.store.destroy).call(sessions.store, request.sessionID);
  await promisify(sessions.store.set).call(
    sessions.store,
    request.sessionID,
    Object.assign(data, { a: 1 }),
  );
  assert.deepEqual(store.sessions, []);
});
