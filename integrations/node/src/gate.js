"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");

/** @import { ServerResponse } from "node:http" */
/** @typedef {Record<string, (...args: any[]) => any>} Output the methods that send something */
/** @typedef {[name: string, args: any[]]} Call */

/** `flush` is that of the `compression` middleware. */
const OUTPUT = ["writeHead", "flushHeaders", "write", "flush", "end"];
const HEADER_SETTERS = ["setHeader", "setHeaders", "appendHeader", "removeHeader"];
/** These headers describe the page that has failed, and would corrupt or cache the error page. */
const PAGE_HEADER =
  /^(content-(?!security)|(cache-control|etag|expires|last-modified|location|set-cookie|transfer-encoding)$)/;

/** Tells the error handler's output from that of a stream which the failed page still feeds. */
const failedResponse = new AsyncLocalStorage();

/**
 * Delays the first byte of a response, and its end, until the session is saved. Meanwhile the
 * response looks as if its headers had left, and takes one socket buffer before it pushes back.
 */
class Gate {
  #response;
  #output;
  #settle;
  #report;
  /** @type {Call[] | undefined} */
  #held;
  #heldLen = 0;
  #owesDrain = false;
  #isSending = false;
  #hasEnded = false;
  #hasFailed = false;

  /**
   * @param {ServerResponse} response
   * @param {Output} output
   * @param {(status: number) => Promise<void> | undefined} settle saves, if that is due
   * @param {(error: unknown) => void} report calls the application's error handler
   */
  constructor(response, output, settle, report) {
    this.#response = response;
    this.#output = output;
    this.#settle = settle;
    this.#report = report;
    this.#intercept((name, args) => this.#take(name, args));
  }

  /** @param {(...call: Call) => unknown} take */
  #intercept(take) {
    for (const name of Object.keys(this.#output)) {
      Reflect.set(this.#response, name, (/** @type {any[]} */ ...args) => take(name, args));
    }
  }

  /** @type {(...call: Call) => unknown} */
  #take(name, args) {
    // Node's `end` calls `writeHead`.
    if (this.#isSending) return this.#output[name].apply(this.#response, args);
    if (this.#hasFailed || this.#hasEnded) return this.#drop(name, args);
    const result = this.#admit(name, args);
    this.#hasEnded = name === "end";
    return result;
  }

  /** @type {(...call: Call) => unknown} */
  #admit(name, args) {
    const response = this.#response;
    // Node would do this later, but other middleware must see the headers before they are frozen.
    if (!response.headersSent && (name === "write" || name === "flushHeaders")) {
      response.writeHead(response.statusCode);
    }
    if (this.#held === undefined) {
      const isCheckpoint = name === "end" || name === "writeHead";
      const status = name === "writeHead" ? args[0] : response.statusCode;
      const saved = isCheckpoint && this.#settle(status);
      if (!saved) return this.#send(name, args);
      this.#holdUntil(saved);
    } else if (name === "writeHead") {
      // Older middleware asks a private field whether the headers have left, and so repeats this.
      return response;
    }
    this.#held?.push([name, args]);
    if (name !== "write") return response;
    this.#heldLen += Buffer.byteLength(args[0]);
    this.#owesDrain ||= this.#heldLen >= response.writableHighWaterMark;
    return !this.#owesDrain;
  }

  /** @type {(...call: Call) => unknown} */
  #send(name, args) {
    this.#isSending = true;
    try {
      const result = this.#output[name].apply(this.#response, args);
      // The stream that pushes back will emit `drain` itself.
      if (name === "write" && !result) this.#owesDrain = false;
      return result;
    } finally {
      this.#isSending = false;
    }
  }

  /** @type {(...call: Call) => unknown} */
  #drop(name, args) {
    const done = args.at(-1);
    if (typeof done === "function") process.nextTick(done, new Error("the response has ended"));
    return name === "write" ? false : this.#response;
  }

  /** @param {Promise<void>} saved */
  async #holdUntil(saved) {
    const calls = (this.#held = /** @type {Call[]} */ ([]));
    const thaw = freezeHead(this.#response, () => this.#hasEnded);
    try {
      try {
        await saved;
      } finally {
        thaw();
        this.#held = undefined;
      }
      this.#send(...calls[0]);
      for (const call of calls.slice(1)) this.#admit(...call);
    } catch (error) {
      for (const call of calls) this.#drop(...call);
      return this.#fail(error);
    }
    if (this.#owesDrain) {
      this.#owesDrain = false;
      this.#response.emit("drain");
    }
  }

  /** @param {unknown} error */
  #fail(error) {
    const response = this.#response;
    this.#hasFailed = true;
    if (response.headersSent) {
      // Only a broken connection can still tell the client that the page has failed.
      response.destroy();
      return this.#report(error);
    }
    for (const name of response.getHeaderNames()) {
      if (PAGE_HEADER.test(name)) response.removeHeader(name);
    }
    response.statusCode = 500;
    // A page that fails in its next write has Express close the connection, which must be idle.
    if (!this.#hasEnded) response.shouldKeepAlive = false;
    // This also bypasses later middleware, which has seen the start of the failed page.
    this.#intercept((name, args) => {
      const isErrorPage = this.#hasEnded || failedResponse.getStore() === response;
      return isErrorPage && !response.writableEnded
        ? this.#send(name, args)
        : this.#drop(name, args);
    });
    if (this.#hasEnded) this.#report(error);
    else failedResponse.run(response, this.#report, error);
  }
}

/**
 * Lets a response look as if its headers had left, and returns the function that undoes this.
 *
 * @param {ServerResponse} response
 * @param {() => boolean} hasEnded
 */
function freezeHead(response, hasEnded) {
  const { statusCode } = response;
  /** @type {[string, PropertyDescriptor][]} */
  const masks = HEADER_SETTERS.map((name) => [name, { value: () => response, writable: true }]);
  masks.push(["headersSent", { value: true }], ["writableEnded", { get: hasEnded }]);
  const own = masks.map(([name]) => Object.getOwnPropertyDescriptor(response, name));
  for (const [name, mask] of masks) {
    Object.defineProperty(response, name, { ...mask, configurable: true });
  }
  return () => {
    response.statusCode = statusCode;
    masks.forEach(([name], i) => {
      if (own[i]) Object.defineProperty(response, name, own[i]);
      else Reflect.deleteProperty(response, name);
    });
  };
}

/**
 * Returns the methods with which a response sends something now.
 *
 * @param {ServerResponse} response
 * @returns {Output}
 */
function outputOf(response) {
  const methods = OUTPUT.map((name) => [name, Reflect.get(response, name)]);
  return Object.fromEntries(methods.filter(([, method]) => typeof method === "function"));
}

exports.Gate = Gate;
exports.outputOf = outputOf;
