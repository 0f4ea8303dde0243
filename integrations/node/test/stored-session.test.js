"use strict";

const assert = require("node:assert/strict");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { Client } = require("../src/client");
const { Content } = require("../src/content");
const { parseOptions } = require("../src/settings");
const { StoredSession } = require("../src/stored-session");
const { FakeServer } = require("./fake-server");

const HOUR_MS = 3_600_000;

/** @param {object} entries */
const content = (entries, originalMaxAge = HOUR_MS) =>
  new Content({ cookie: { originalMaxAge }, ...entries });

/**
 * Stores a session, and returns two pages that have read it.
 *
 * @param {import("node:test").TestContext} t
 * @param {object} entries
 * @param {import("../types/options").StoreOptions} [options]
 */
async function twoPages(t, entries, options) {
  const server = await FakeServer.start(t);
  const client = new Client(parseOptions({ address: server.address, ...options })[0]);
  await new StoredSession(client, "id").save(content(entries));
  const [page, other] = [new StoredSession(client, "id"), new StoredSession(client, "id")];
  await Promise.all([page.load(), other.load()]);
  const item = server.items.get("sess:id");
  assert(item);
  const stored = () => JSON.stringify({ ...server.sessions[0], cookie: undefined });
  return { server, client, page, other, item, stored };
}

test("overlapping changes", async (t) => {
  for (const [base, first, last, result] of [
    [{ u: 1 }, { u: 1, a: 1 }, { u: 1, b: 1 }, { u: 1, a: 1, b: 1 }],
    [{ u: 1 }, { u: 1, a: 1, b: 1 }, { u: 1, b: 2 }, { u: 1, b: 2 }],
    [{ u: 1 }, { u: 2 }, { u: 1, verified: true }, { u: 1, verified: true }],
    [{ u: 1 }, { u: 1, verified: true }, { u: 2 }, { u: 2 }],
    [{ u: 1 }, { u: 2 }, { u: 1 }, { u: 2 }],
  ]) {
    const { page, other, stored } = await twoPages(t, base);
    await other.save(content(first));
    await page.save(content(last, 2 * HOUR_MS));
    assert.equal(stored(), JSON.stringify(result));
  }
});

test("a deleted or emptied session does not return", async (t) => {
  const { server, page, other, stored } = await twoPages(t, { passport: { user: 1 } });
  await other.save(content({ passport: {} }));
  await assert.rejects(page.save(content({ passport: { user: 1 }, a: 1 })), /emptied/);
  assert.equal(stored(), '{"passport":{}}');
  await page.load();
  await other.delete();
  await page.save(content({ passport: {}, a: 1 }));
  assert.deepEqual([page.hasEnded, server.sessions], [true, []]);
});

test("a lost reply is resolved", async (t) => {
  /** @type {import("./fake-server").Fault[]} */
  const faults = [
    () => undefined,
    (_, run) => void run(),
    (_, run) => run() && "SERVER_ERROR timed out, outcome unknown",
    (_, run) => run() && new Promise(() => {}),
  ];
  for (const fault of faults) {
    const { server, page, stored } = await twoPages(t, { n: 1 }, { timeout: 0.5 });
    server.once(/^cas/, fault);
    await page.save(content({ n: 2 }));
    assert.deepEqual([page.isWritten, stored()], [true, '{"n":2}']);
  }
});

test("a repeated write does not undo a newer one", async (t) => {
  const { server, page, item, stored } = await twoPages(t, { n: 1 });
  const newer = { ...item, value: content({ n: 3 }).encode(), cas: 99 };
  server.once(/^cas/, () => void server.items.set("sess:id", newer));
  await assert.rejects(page.save(content({ n: 2 })), /a reply was lost/);
  assert.equal(stored(), '{"n":3}');
});

test("an error is no miss", async (t) => {
  const { server, page } = await twoPages(t, {}, { retry: 0 });
  for (const reply of ["SERVER_ERROR no quorum", "ERROR", "-ERR", "NF", "VA x", undefined]) {
    server.once(/^mg/, () => reply);
    await assert.rejects(page.load(), { status: 503 });
    assert(await page.load());
  }
  const [absent] = parseOptions({ address: `unix://${tmpdir()}/${process.pid}/absent`, retry: 0 });
  await assert.rejects(new StoredSession(new Client(absent), "id").load(), {
    code: "ERR_SESSION_STORE",
  });
});

test("an invalid ID reaches no command, and an undecodable value stays", async (t) => {
  const { server, client, item } = await twoPages(t, {});
  server.lines = [];
  for (const id of ["a b", "a\r\nmd sess:id", "é", "x".repeat(246)]) {
    assert.equal(await new StoredSession(client, id).load(), undefined);
    await assert.rejects(new StoredSession(client, id).save(content({})), /its key/);
    assert.equal(await new StoredSession(client, id).delete(), false);
  }
  assert.deepEqual(server.lines, []);
  for (item.value of ["", "null", "7", "{", "{}", '{"cookie":null}']) {
    assert.equal(await new StoredSession(client, "id").load(), undefined);
    assert.equal(server.items.get("sess:id"), item);
  }
});

test("an unchanged session is refreshed once its slack is used up", async (t) => {
  const { server, page, other, item } = await twoPages(t, { n: 1 });
  assert.equal(item.ttl, 3660);
  assert(!page.needsSave(content({ n: 1 }, HOUR_MS - 1)));
  Object.assign(item, { ttl: 3599, flags: "0" });
  await Promise.all([page.load(), other.load()]);
  server.once(/^cas/, () => "SERVER_ERROR no quorum");
  await other.save(content({ n: 1 }));
  await page.save(content({ n: 1 }));
  assert.deepEqual([other.isWritten, page.isWritten], [false, true]);
  assert.match(String(server.lines.at(-1)), /^cas sess:id 0 3660 /);
});

test("a long lifetime is a date, and a past one ends the session", async (t) => {
  const { server, page } = await twoPages(t, {});
  await page.save(content({}, 31 * 24 * HOUR_MS));
  assert(Number(server.items.get("sess:id")?.ttl) > Date.now() / 1000 + 31 * 86400);
  await page.save(content({}, 0));
  assert.deepEqual(server.sessions, []);
});

test("a refused login is not repeated", async (t) => {
  const server = await FakeServer.start(t);
  const [settings] = parseOptions({ address: server.address, user: "me", password: "é" });
  server.once(/^set/, () => "CLIENT_ERROR authentication failure");
  const page = new StoredSession(new Client(settings), "id");
  await assert.rejects(page.load(), /authentication failure/);
  assert.equal(await page.load(), undefined);
  assert.equal(server.lines[0], "set raftcached:login 0 -1 5");
});
