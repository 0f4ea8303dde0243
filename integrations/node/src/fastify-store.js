"use strict";

const { callbackify } = require("node:util");
const { Content } = require("./content");
const { slackMs } = require("./lifetime");
const { StoredSession } = require("./stored-session");

/** @import { Client } from "./client" */
/** @import { Data } from "./content" */
/** @typedef {(error: any, result?: any) => void} Callback */

/** A store is not told the request, so the session carries its `StoredSession` in this property. */
const STORED = "__raftcached";

/** The store of @fastify/session. */
class FastifyStore {
  /**
   * The new session of each rotation that has failed with this error.
   *
   * @type {WeakMap<Error, Data>}
   */
  failedRotations = new WeakMap();

  #client;
  #isRolling;
  /** @type {WeakSet<object>} */
  #abandoned = new WeakSet();

  /**
   * @param {Client} client
   * @param {boolean} isRolling
   */
  constructor(client, isRolling) {
    this.#client = client;
    this.#isRolling = isRolling;
  }

  /** @type {(id: string, done: Callback) => void} */
  get(id, done) {
    const stored = new StoredSession(this.#client, id);
    callbackify(async () => {
      const data = await stored.load();
      return data === undefined ? null : Object.assign(data, { [STORED]: stored });
    })(done);
  }

  /** @type {(id: string, session: Data, done: Callback) => void} */
  set(id, session, done) {
    callbackify(() => this.#save(this.#attach(id, session), session))(done);
  }

  /** @type {(id: string, generation: string, session: Data, done: Callback) => void} */
  compareAndSet(id, generation, session, done) {
    const stored = this.#attach(id, session);
    callbackify(async () => {
      // `regenerate` passes a new object, which has not been read.
      if (stored.content === undefined) await stored.load(false);
      stored.hasEnded ||= !stored.content || (stored.content.generation ?? id) !== generation;
      await this.#save(stored, session).catch((error) => {
        if (session.sessionId !== generation) this.failedRotations.set(error, session);
        throw error;
      });
      if (stored.hasEnded) {
        throw Object.assign(new Error("the session has ended meanwhile"), { code: "ENOENT" });
      }
    })(done);
  }

  /** @type {(id: string, done: Callback) => void} */
  destroy(id, done) {
    callbackify(async () => void (await new StoredSession(this.#client, id).delete()))(done);
  }

  /**
   * Skips further saves of a session, because a second failure would replace the error page.
   *
   * @param {object} session
   */
  abandon(session) {
    this.#abandoned.add(session);
  }

  /**
   * @param {string} id
   * @param {Data} session
   */
  #attach(id, session) {
    const known = storedOf(session);
    if (known?.id === id) return known;
    const value = new StoredSession(this.#client, id);
    Object.defineProperty(session, STORED, { value, configurable: true, writable: true });
    return value;
  }

  /**
   * @param {StoredSession} stored
   * @param {Data} session
   */
  async #save(stored, session) {
    if (this.#abandoned.has(session)) return;
    await stored.save(new Content(session));
    const maxAge = session.cookie?.originalMaxAge;
    // A rolling cookie needs the slack of its item, because it is only renewed together with it.
    if (this.#isRolling && maxAge) {
      session.cookie.expires = new Date(Date.now() + maxAge + slackMs(maxAge));
    }
  }
}

/**
 * @param {Data} session
 * @returns {StoredSession | undefined}
 */
function storedOf(session) {
  return session[STORED] instanceof StoredSession ? session[STORED] : undefined;
}

exports.FastifyStore = FastifyStore;
exports.storedOf = storedOf;
