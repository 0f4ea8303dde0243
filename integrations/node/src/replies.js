"use strict";

/**
 * @typedef {object} Reply
 * @property {string} line
 * @property {string} code the first word of the line
 * @property {string} value empty unless the code is `VA`
 * @property {boolean} isRepeated whether an earlier attempt of the request may have run
 */

const LINE_LEN_MAX = 1024;

/** Splits a stream of memcached's text protocol into replies. */
class ReplyParser {
  /** @type {Buffer[]} */
  #chunks = [];
  /** Chunks are only joined once these bytes have come, so that a large value is copied once. */
  #missingLen = 0;

  /**
   * Yields the replies that `chunk` completes. After an exception, the parser is unusable.
   *
   * @param {Buffer} chunk
   * @returns {Generator<Reply>}
   */
  *push(chunk) {
    this.#chunks.push(chunk);
    this.#missingLen -= chunk.length;
    if (this.#missingLen > 0) return;
    let bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    for (;;) {
      const lineLen = bytes.subarray(0, LINE_LEN_MAX).indexOf("\r\n");
      if (lineLen < 0) {
        if (bytes.length >= LINE_LEN_MAX) throw malformed();
        break;
      }
      const line = bytes.toString("latin1", 0, lineLen);
      const [code = "", size = ""] = line.split(" ", 2);
      if (code === "VA" && !/^\d{1,10}$/.test(size)) throw malformed();
      const end = code === "VA" ? lineLen + 2 + Number(size) : lineLen;
      this.#missingLen = end + 2 - bytes.length;
      if (this.#missingLen > 0) break;
      if (bytes.toString("latin1", end, end + 2) !== "\r\n") throw malformed();
      yield { line, code, value: bytes.toString("utf8", lineLen + 2, end), isRepeated: false };
      bytes = bytes.subarray(end + 2);
    }
    this.#chunks = bytes.length === 0 ? [] : [bytes];
  }
}

function malformed() {
  return new Error("the reply is not in memcached's text protocol");
}

/**
 * Returns the reply's code, and throws unless it is one of `codes`.
 *
 * @param {Reply} reply
 * @param {string[]} codes
 */
function expect(reply, ...codes) {
  if (!codes.includes(reply.code)) throw new Error(reply.line);
  return reply.code;
}

/**
 * Returns the number after a flag of a meta command's reply. A cas unique needs all 64 bits.
 *
 * @param {Reply} reply
 * @param {string} name
 */
function flag(reply, name) {
  const number = new RegExp(` ${name}(-?\\d+)(?: |$)`).exec(reply.line)?.[1];
  if (number === undefined) throw malformed();
  return number;
}

exports.ReplyParser = ReplyParser;
exports.expect = expect;
exports.flag = flag;
