"use strict";

const assert = require("node:assert/strict");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { inspect } = require("node:util");
const { parseOptions } = require("../src/settings");

test("addresses", () => {
  const endpoint = (/** @type {string} */ address) => parseOptions({ address })[0].endpoint;
  assert.deepEqual(endpoint("agent"), { host: "agent", port: 11211, noDelay: true });
  assert.deepEqual(endpoint(" [::1]:7\n"), { host: "::1", port: 7, noDelay: true });
  assert.deepEqual(endpoint("unix:///run/a.sock"), { path: "/run/a.sock" });
});

test("invalid options are named, and no password is shown", () => {
  /** @type {Record<string, any[]>} */
  const invalid = {
    address: ["", "11211", "a:0", "a:65536", "a:1,b:2", "redis://me:s3cret@a", 11211, null],
    prefix: ["a b", "a\r\n", "é", "x".repeat(101), 1],
    ttl: [0, "60", NaN],
    timeout: [0, 3000],
    retry: [-1],
    user: ["me"],
    password: ["s3cret"],
    store: [{}],
  };
  for (const [name, values] of Object.entries(invalid)) {
    for (const value of values) {
      assert.throws(() => parseOptions({ [name]: value }), RegExp(`^(?!.*s3cret).*\`${name}\``));
    }
  }
});

test("a password file may have a byte order mark and CRLF", (t) => {
  const directory = fs.mkdtempSync(`${tmpdir()}/raftcached-`);
  t.after(() => fs.rmSync(directory, { recursive: true }));
  const passwordFile = `${directory}/password`;
  fs.writeFileSync(passwordFile, "\uFEFFme:s3cret: é\r\nother:x\r\n");
  const [settings] = parseOptions({ passwordFile });
  assert.equal(settings.credentials?.(), "me s3cret: é");
  assert.doesNotMatch(inspect(settings), /s3cret/);
  fs.writeFileSync(passwordFile, "s3cret\n");
  assert.throws(() => parseOptions({ passwordFile }), /NAME:PASSWORD/);
});
