"use strict";

const net = require("node:net");
const { ReplyParser } = require("./replies");

/** @import { Reply } from "./replies" */
/** @import { Settings } from "./settings" */

/** With the exptime -1, a server that needs no password keeps none as an item. */
const LOGIN = "set raftcached:login 0 -1";
/** Replies still correspond to requests after these codes, unlike after `CLIENT_ERROR`. */
const CODES = new Set("VA EN HD NF STORED NOT_STORED EXISTS NOT_FOUND SERVER_ERROR".split(" "));

/** The server does not accept this client, so that another attempt is of no use. */
class Refusal extends Error {}

/** One socket with pipelined requests. Any failure closes it, and rejects all of them. */
class Connection {
  isOpen = true;

  #socket;
  #timeoutMs;
  #parser = new ReplyParser();
  /** @type {{ resolve(reply: Reply): void, reject(error: Error): void, timer: NodeJS.Timeout }[]} */
  #waiting = [];

  /** @param {Settings} settings */
  constructor({ endpoint, credentials, timeoutMs }) {
    this.#timeoutMs = timeoutMs;
    // Only the timers of requests keep the process alive, so that nobody has to close the store.
    this.#socket = net.connect(endpoint).unref();
    this.#socket.on("data", (chunk) => this.#receive(/** @type {Buffer} */ (chunk)));
    this.#socket.on("error", (/** @type {NodeJS.ErrnoException} */ error) => {
      this.#close(new Error(`the connection failed with ${error.code}`, { cause: error }));
    });
    this.#socket.on("close", () => this.#close(new Error("the connection was closed")));
    if (credentials !== undefined) {
      // A refused login closes the connection, so the next request reports the reason.
      this.send(withValue(LOGIN, credentials())).catch(() => {});
    }
  }

  /**
   * @param {string} request
   * @returns {Promise<Reply>}
   */
  send(request) {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.#close(new Error("timed out")), this.#timeoutMs);
      this.#waiting.push({ resolve, reject, timer });
      // The requests of one tick share a system call, and usually a log entry.
      this.#socket.cork();
      process.nextTick(() => this.#socket.uncork());
      this.#socket.write(`${request}\r\n`);
    });
  }

  /** @param {Buffer} chunk */
  #receive(chunk) {
    try {
      for (const reply of this.#parser.push(chunk)) {
        if (!CODES.has(reply.code)) {
          throw new Refusal(`${reply.line} (check the memcached port and the password)`);
        }
        const request = this.#waiting.shift();
        if (request === undefined) throw new Error(`${reply.line} (without a request)`);
        clearTimeout(request.timer);
        request.resolve(reply);
      }
    } catch (error) {
      this.#close(/** @type {Error} */ (error));
    }
  }

  /** @param {Error} error */
  #close(error) {
    this.isOpen = false;
    this.#socket.destroy();
    for (const { reject, timer } of this.#waiting.splice(0)) {
      clearTimeout(timer);
      reject(error);
    }
  }
}

/**
 * Completes a storage command.
 *
 * @param {string} start the words before the value's length
 * @param {string} value
 * @param {string} [casUnique]
 */
function withValue(start, value, casUnique) {
  return `${start} ${Buffer.byteLength(value)}${casUnique ? ` ${casUnique}` : ""}\r\n${value}`;
}

exports.Connection = Connection;
exports.Refusal = Refusal;
exports.withValue = withValue;
