"use strict";

const { slackMs } = require("./lifetime");

/** @typedef {Record<string, any>} Data a session, or its parsed JSON */

/** @fastify/session keeps its key at a rotation, and changes the generation in this property. */
const METADATA = "__fastifySessionMetadata";

/** An immutable copy of a session. Its entries are the properties that the application has set. */
class Content {
  #cookie;
  #metadata;
  #entries;

  /** @param {Data} data */
  constructor({ cookie, [METADATA]: metadata, ...entries }) {
    /** @type {Data} */
    this.#cookie = JSON.parse(JSON.stringify(cookie ?? {}));
    this.#metadata = metadata;
    this.#entries = JSON.stringify(entries);
  }

  /** @returns {string | undefined} */
  get generation() {
    return this.#metadata?.generation;
  }

  get hasEntries() {
    return this.#entries !== "{}";
  }

  /**
   * Lists the names of the entries that have a value, on two levels. A login and a logout differ
   * in these, whereas two runs of one login differ only in tokens and times.
   */
  get outline() {
    return Object.entries(JSON.parse(this.#entries))
      .flatMap(([name, value]) => {
        if (typeof value !== "object" || value === null) return value ? [name] : [];
        if (Array.isArray(value)) return value.length > 0 ? [name] : [];
        return Object.keys(value).flatMap((inner) => (value[inner] ? [`${name}.${inner}`] : []));
      })
      .sort()
      .join();
  }

  /** @param {number} defaultS */
  lifetimeMs(defaultS) {
    const { originalMaxAge, expires } = this.#cookie;
    if (typeof originalMaxAge === "number") return originalMaxAge;
    const date = Date.parse(expires);
    return Number.isNaN(date) ? defaultS * 1000 : date - Date.now();
  }

  /** @param {Content | undefined} other */
  hasEntriesOf(other) {
    return other !== undefined && this.#entries === other.#entries;
  }

  /** @param {Content | undefined} other */
  equals(other) {
    return other !== undefined && this.hasEntriesOf(other) && this.#settings === other.#settings;
  }

  /** The generation and the cookie, without the times that each page changes. */
  get #settings() {
    const { originalMaxAge, expires, ...attributes } = this.#cookie;
    delete attributes.originalExpires;
    // In express-session, `originalMaxAge` loses a millisecond now and then.
    const expiry = typeof originalMaxAge === "number" ? Math.round(originalMaxAge / 1000) : expires;
    return JSON.stringify([this.generation, expiry, attributes]);
  }

  /**
   * Returns the content to store now that another page has changed `base` into `theirs`.
   *
   * Changed entries are never merged, because that could combine one page's change of user with
   * another page's passed second factor.
   *
   * @param {Content} base
   * @param {Content} theirs
   */
  rebase(base, theirs) {
    const isRotation = base.generation !== undefined && this.generation !== base.generation;
    if (isRotation || theirs.hasEntriesOf(base)) return this;
    if (this.hasEntriesOf(base)) return this.#withEntries(JSON.parse(theirs.#entries));
    if (theirs.outline === "" && base.outline !== "" && this.outline !== "") {
      // Many applications log out in this way.
      throw new Error("another page has emptied the session meanwhile");
    }
    const [ourAdditions, theirAdditions] = [this.#additionsTo(base), theirs.#additionsTo(base)];
    if (!ourAdditions || !theirAdditions) return this;
    if (ourAdditions.some((name) => theirAdditions.includes(name))) return this;
    return this.#withEntries({ ...JSON.parse(theirs.#entries), ...JSON.parse(this.#entries) });
  }

  /** Returns the JSON of the stock stores. */
  encode() {
    const cookie = { ...this.#cookie };
    const maxAge = cookie.originalMaxAge;
    // @fastify/session ends a session at this date, so the date needs the item's slack too.
    if (typeof maxAge === "number")
      cookie.expires = new Date(Date.now() + maxAge + slackMs(maxAge));
    return JSON.stringify({ cookie, [METADATA]: this.#metadata, ...JSON.parse(this.#entries) });
  }

  /**
   * Returns the names of the new entries, unless an entry of `base` is changed or missing.
   *
   * @param {Content} base
   */
  #additionsTo(base) {
    const [old, now] = [JSON.parse(base.#entries), JSON.parse(this.#entries)];
    const isKept = (/** @type {string} */ name) =>
      JSON.stringify(old[name]) === JSON.stringify(now[name]);
    if (!Object.keys(old).every(isKept)) return undefined;
    return Object.keys(now).filter((name) => !Object.hasOwn(old, name));
  }

  /** @param {Data} entries */
  #withEntries(entries) {
    return new Content({ ...entries, cookie: this.#cookie, [METADATA]: this.#metadata });
  }
}

/**
 * Returns undefined for a value that is no session.
 *
 * @param {string} value
 * @returns {Data | undefined}
 */
function decode(value) {
  try {
    const data = JSON.parse(value);
    return typeof data.cookie === "object" && data.cookie !== null ? data : undefined;
  } catch {
    return undefined;
  }
}

exports.Content = Content;
exports.decode = decode;
