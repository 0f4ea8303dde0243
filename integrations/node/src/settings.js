"use strict";

const { readFileSync } = require("node:fs");

/** @import { StoreOptions } from "../types/options" */
/** @typedef {ReturnType<typeof parseOptions>[0]} Settings */

const DAY_S = 86400;

/**
 * Returns the checked settings of the store, and the options that are left for the framework.
 *
 * @template {StoreOptions & { store?: unknown }} Options
 * @param {Options} options
 */
function parseOptions(options) {
  const { address = "127.0.0.1:11211", prefix = "sess:", ttl = DAY_S, ...others } = options;
  const { timeout = 3, retry = 3, passwordFile, user, password, store, ...rest } = others;
  if (store !== undefined) {
    throw invalid("remove `store`, because this package brings its own");
  }
  if (typeof prefix !== "string" || !/^[!-~]{0,100}$/.test(prefix)) {
    throw invalid("`prefix` must have at most 100 ASCII characters, without spaces");
  }
  const settings = {
    endpoint: parseAddress(address),
    prefix,
    credentials: readCredentials(passwordFile, user, password),
    ttlS: checkSeconds("ttl", ttl, 1, 3650 * DAY_S),
    timeoutMs: checkSeconds("timeout", timeout, 0.1, 600) * 1000,
    retryMs: checkSeconds("retry", retry, 0, 600) * 1000,
  };
  return /** @type {const} */ ([settings, rest]);
}

/**
 * @param {unknown} address
 * @returns {import("node:net").NetConnectOpts}
 */
function parseAddress(address) {
  const text = typeof address === "string" ? address.trim() : "";
  const path = /^unix:\/\/(\/[^\0]+)$/.exec(text)?.[1];
  if (path !== undefined) return { path };
  const [, name, ip6, port = "11211"] =
    /^(?:([\w.-]+)|\[([\da-f:.]+)\])(?::(\d+))?$/i.exec(text) ?? [];
  const host = name ?? ip6;
  if (host === undefined || /^\d+$/.test(host) || Number(port) < 1 || Number(port) > 65535) {
    // The message omits the address, because a URL may contain a password.
    throw invalid("`address` must be one HOST:PORT or unix:///PATH: name the local agent");
  }
  return { host, port: Number(port), noDelay: true };
}

/**
 * Returns the name, a space and the password. A function keeps them out of logged objects.
 *
 * @param {string | undefined} file
 * @param {unknown} user
 * @param {unknown} password
 * @returns {(() => string) | undefined}
 */
function readCredentials(file, user, password) {
  if (file !== undefined) {
    if (user !== undefined || password !== undefined) {
      throw invalid("give either `passwordFile`, or `user` and `password`");
    }
    const line = /^\uFEFF?([^:\r\n]+):([^\r\n]+)/.exec(readFileSync(file, "utf8"));
    if (line === null) throw invalid(`\`${file}\` must begin with a line NAME:PASSWORD`);
    [, user, password] = line;
  }
  if (user === undefined && password === undefined) return undefined;
  if (typeof user !== "string" || typeof password !== "string") {
    throw invalid("give both `user` and `password`, as strings");
  }
  if (!/^\S+$/.test(user) || !/^[^\r\n]+$/.test(password)) {
    throw invalid("the user's name must be one word, and the password one line");
  }
  return () => `${user} ${password}`;
}

/**
 * @param {string} name
 * @param {unknown} value
 * @param {number} min
 * @param {number} max
 * @returns {number}
 */
function checkSeconds(name, value, min, max) {
  if (typeof value === "number" && value >= min && value <= max) return value;
  throw invalid(`\`${name}\` must be a number of seconds from ${min} to ${max}`);
}

/** @param {string} reason */
function invalid(reason) {
  return new TypeError(`invalid options of the session store: ${reason}`);
}

exports.parseOptions = parseOptions;
