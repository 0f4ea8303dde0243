"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { withValue } = require("./connection");
const { Content, decode } = require("./content");
const { StoreError } = require("./error");
const { exptime, slackMs } = require("./lifetime");
const { expect, flag } = require("./replies");

/** @import { Client } from "./client" */
/** @import { Data } from "./content" */

/**
 * @typedef {object} Item
 * @property {Content} content
 * @property {string} flags
 * @property {number} deadline on the clock of `performance.now()`
 * @property {string} [casUnique] unknown after a write, because `add` and `cas` do not return it
 */

const KEY = /^[!-~]{1,250}$/;
/** connect-memcached parses only values with these flags. The other stock stores ignore flags. */
const JSON_FLAGS = "2";
/** Each conflict means that another page of the same user has saved meanwhile. */
const CONFLICT_COUNT_MAX = 100;
/** The random pause after a conflict doubles up to this, so that a save pauses for under 10 s. */
const CONFLICT_PAUSE_MAX_MS = 100;

/**
 * One page's view of one session's item. Failures are `StoreError`s.
 *
 * The item is created with `add` and changed with `cas`, so a deleted session never returns. Unlike
 * `set` and `ms`, these commands also keep the item if the new value is too large.
 */
class StoredSession {
  /** Whether the session has ended during this page, which then saves nothing. */
  hasEnded = false;
  /** Whether this page has stored the session, and so knows that its cookie is current. */
  isWritten = false;
  /** Whether this page has sent a deletion that the store has not clearly refused. */
  mayBeDeleted = false;
  /**
   * The content that this page last read or saved, unless it has deleted the session.
   *
   * @type {Content | undefined}
   */
  content;

  #client;
  /** @type {Item | undefined} */
  #item;
  #mayRefresh = true;
  /** @type {Promise<unknown>} */
  #lastAction = Promise.resolve();

  /**
   * @param {Client} client
   * @param {string} id
   */
  constructor(client, id) {
    this.#client = client;
    this.id = id;
    this.key = client.settings.prefix + id;
  }

  /**
   * Returns nothing for a miss. An undecodable value counts as one, and its item stays.
   *
   * Only a page's first read may count as a use. Otherwise, the nodes would protect a crawler's
   * sessions as if their users had come back.
   */
  load(isUse = this.content === undefined) {
    return this.#inTurn("read", async () => {
      const found = KEY.test(this.key) ? await this.#read(isUse) : undefined;
      this.#adopt(found?.item);
      if (found === undefined || this.hasEnded) return undefined;
      this.content = found.item.content;
      return found.data;
    });
  }

  /** @param {Content} content */
  needsSave(content) {
    if (this.hasEnded) return false;
    return !content.equals(this.content) || (this.#mayRefresh && this.#isStale(content));
  }

  /**
   * Stores changed content. Unchanged content is stored once its slack is used up.
   *
   * @param {Content} content
   */
  save(content) {
    return this.#inTurn("saved", async () => {
      if (!this.needsSave(content)) return;
      this.#mayRefresh = false;
      const isRefresh = content.equals(this.content);
      await this.#write(content, isRefresh).catch((error) => {
        if (!isRefresh) throw error;
      });
    });
  }

  /** Returns whether the item was there. */
  delete() {
    return this.#inTurn("deleted", async () => {
      if (!KEY.test(this.key)) return false;
      this.mayBeDeleted = true;
      const reply = await this.#client.run(`md ${this.key}`);
      this.mayBeDeleted = reply.code !== "SERVER_ERROR" || reply.isRepeated;
      const wasThere = expect(reply, "HD", "NF") === "HD" || reply.isRepeated;
      this.hasEnded = true;
      this.content = undefined;
      return wasThere;
    });
  }

  /** Leaves this object out of the JSON of a session that refers to it. */
  toJSON() {}

  /**
   * Keeps the order of a page's actions, because applications do not always wait for them.
   *
   * @template Result
   * @param {"read" | "saved" | "deleted"} name
   * @param {() => Promise<Result>} action
   */
  #inTurn(name, action) {
    const result = this.#lastAction.then(action, action).catch((error) => {
      throw new StoreError(name, error);
    });
    this.#lastAction = result;
    return result;
  }

  /** @param {Content} content */
  #isStale(content) {
    const remainingMs = (this.#item?.deadline ?? 0) - performance.now();
    return remainingMs < content.lifetimeMs(this.#client.settings.ttlS);
  }

  async #read(isUse = false) {
    const sent = performance.now();
    const reply = await this.#client.run(`mg ${this.key} v c t f${isUse ? "" : " u"}`);
    const data = expect(reply, "VA", "EN") === "VA" ? decode(reply.value) : undefined;
    if (data === undefined) return undefined;
    const ttlS = Number(flag(reply, "t"));
    /** @type {Item} */
    const item = {
      content: new Content(data),
      flags: flag(reply, "f"),
      deadline: ttlS < 0 ? Infinity : sent + ttlS * 1000,
      casUnique: flag(reply, "c"),
    };
    return { data, item };
  }

  /** @param {Item | undefined} item */
  #adopt(item) {
    this.#item = item;
    if (this.content === undefined) return;
    const generation = (/** @type {Content} */ content) => content.generation ?? this.id;
    this.hasEnded ||= item === undefined || generation(item.content) !== generation(this.content);
  }

  /**
   * @param {Content} content
   * @param {boolean} isRefresh
   */
  async #write(content, isRefresh) {
    if (!KEY.test(this.key)) {
      throw new Error("its key must have at most 250 ASCII characters, without spaces");
    }
    if (this.#item && !this.#item.casUnique) this.#adopt((await this.#read())?.item);
    for (let conflictCount = 0; !this.hasEnded; conflictCount++) {
      if (isRefresh && !this.#isStale(content)) return;
      if (conflictCount === CONFLICT_COUNT_MAX) {
        throw new Error("too many pages change it at the same time");
      }
      const theirs = this.#item?.content;
      const next = this.content && theirs ? content.rebase(this.content, theirs) : content;
      if (await this.#tryWrite(next, Math.min(2 ** conflictCount - 1, CONFLICT_PAUSE_MAX_MS))) {
        this.content = content;
        this.isWritten = true;
        return;
      }
    }
  }

  /**
   * Returns false after a conflict, and has then adopted the current item.
   *
   * @param {Content} content
   * @param {number} pauseMaxMs
   */
  async #tryWrite(content, pauseMaxMs) {
    const old = this.#item;
    const flags = old?.flags ?? JSON_FLAGS;
    const lifetimeMs = content.lifetimeMs(this.#client.settings.ttlS);
    const ttlMs = lifetimeMs + slackMs(lifetimeMs);
    const start = `${old ? "cas" : "add"} ${this.key} ${flags} ${exptime(ttlMs)}`;
    const reply = await this.#client.run(withValue(start, content.encode(), old?.casUnique));
    if (expect(reply, "STORED", "NOT_STORED", "EXISTS", "NOT_FOUND") === "STORED") {
      this.#item = { content, flags, deadline: performance.now() + ttlMs };
      return true;
    }
    if (pauseMaxMs > 0) await sleep(Math.random() * pauseMaxMs);
    const current = (await this.#read())?.item;
    if (reply.isRepeated && current?.content.equals(content)) {
      this.#item = current;
      return true;
    }
    this.#adopt(current);
    if (reply.isRepeated && !this.hasEnded && !current?.content.hasEntriesOf(old?.content)) {
      // If the first attempt was stored, another one would undo the newer change.
      throw new Error("a reply was lost, and another page has changed the session");
    }
    return false;
  }
}

exports.StoredSession = StoredSession;
