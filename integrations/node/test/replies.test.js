"use strict";

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { ReplyParser } = require("../src/replies");

const SEED = Number(process.env.SEED ?? 1);
const PIECES = ["EN", "VA ", "VA 2", "\r\n", "\r", "\n", " ", "0", "-1", "é", "𝄞", "x".repeat(600)];

let state = SEED;
/** @param {number} bound */
function random(bound) {
  state = (state * 48271) % 0x7fffffff;
  return state % bound;
}

function randomText() {
  return Array.from({ length: random(12) }, () => PIECES[random(PIECES.length)]).join("");
}

/**
 * @param {string} stream
 * @param {() => number} chunkLen
 */
function parse(stream, chunkLen) {
  const [parser, bytes] = [new ReplyParser(), Buffer.from(stream)];
  const replies = [];
  try {
    for (let at = 0; at < bytes.length;) {
      for (const { line, value } of parser.push(bytes.subarray(at, (at += chunkLen())))) {
        replies.push([line, value]);
      }
    }
  } catch (error) {
    assert.match(String(error), /text protocol/);
    replies.push("malformed");
  }
  return replies;
}

test(`values arrive unchanged in any chunks (SEED=${SEED})`, () => {
  for (let i = 0; i < 1000; i++) {
    const replies = Array.from({ length: 4 }, randomText).map((value) =>
      random(3) ? [`VA ${Buffer.byteLength(value)} c1`, value] : ["EN", ""],
    );
    const stream = replies.map(([line, value]) => (line === "EN" ? line : `${line}\r\n${value}`));
    assert.deepEqual(
      parse(`${stream.join("\r\n")}\r\n`, () => 1 + random(40)),
      replies,
    );
  }
});

test(`chunks do not change the meaning of garbage (SEED=${SEED})`, () => {
  for (let i = 0; i < 3000; i++) {
    const stream = randomText();
    assert.deepEqual(
      parse(stream, () => 1 + random(40)),
      parse(stream, () => 1 << 20),
    );
  }
});

test("a wrong length or an endless line is an error", () => {
  for (const stream of ["VA 1\r\nab\r\n", "VA -1\r\n", "VA\r\n", "x".repeat(2000)]) {
    assert.deepEqual(
      parse(stream, () => 7),
      ["malformed"],
    );
  }
});
