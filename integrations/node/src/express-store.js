"use strict";

const { callbackify } = require("node:util");
const { Store } = require("express-session");
const { Content } = require("./content");
const { StoreError } = require("./error");
const { retire } = require("./rotation");
const { StoredSession } = require("./stored-session");

/** @import { Request } from "express" */
/** @import { Client } from "./client" */
/** @import { Data } from "./content" */
/** @typedef {(error: any, result?: any) => void} Callback */

/** The store of express-session for any session, as an administrator's page or a job uses it. */
class ExpressStore extends Store {
  #client;
  /** @type {WeakMap<object, StoredSession>} */
  #loaded = new WeakMap();

  /** @param {Client} client */
  constructor(client) {
    super();
    this.#client = client;
  }

  /** @type {(id: string, done: Callback) => void} */
  get(id, done) {
    const stored = new StoredSession(this.#client, id);
    callBack(done, async () => {
      const data = await stored.load();
      if (data !== undefined) this.#loaded.set(data, stored);
      return data ?? null;
    });
  }

  /** @type {(id: string, data: Data, done?: Callback) => void} */
  set(id, data, done) {
    const loaded = this.#loaded.get(data);
    const stored = loaded?.id === id ? loaded : new StoredSession(this.#client, id);
    callBack(done, async () => stored.save(new Content(data)));
  }

  /** @type {(id: string, done?: Callback) => void} */
  destroy(id, done) {
    callBack(done, async () => void (await new StoredSession(this.#client, id).delete()));
  }
}

/** The store of one request, which knows what that request has done to its own session. */
class PageStore extends ExpressStore {
  /** Whether the response will wait for a save, so that a rotation can be completed then. */
  isSaveAhead = false;

  #client;
  #request;
  /** @type {StoredSession | undefined} */
  #own;
  /**
   * The session under its former ID, which is deleted as soon as the new one is stored.
   *
   * @type {StoredSession | undefined}
   */
  #predecessor;
  #isRotated = false;
  /** @type {Promise<void> | undefined} */
  #running;
  /** @type {unknown} */
  #failure;

  /**
   * @param {Client} client
   * @param {Request} request
   */
  constructor(client, request) {
    super(client);
    this.#client = client;
    this.#request = request;
  }

  /** A cookie that the store has not just confirmed could replace that of another page's login. */
  get maySendCookie() {
    const own = this.#own;
    // After a failed rotation, the browser keeps the old ID only if that ID is sure to work.
    const keepsOldId = this.#predecessor !== undefined && !this.#predecessor.mayBeDeleted;
    return own !== undefined && own.isWritten && !own.hasEnded && !keepsOldId;
  }

  /** @type {ExpressStore["get"]} */
  get(id, done) {
    if (id !== this.#request.sessionID) return super.get(id, done);
    const own = this.#find();
    callBack(done, async () => (await own.load()) ?? null);
  }

  /** @type {ExpressStore["set"]} */
  set(id, data, done) {
    if (id !== this.#request.sessionID) return super.set(id, data, done);
    callBack(done, async () => this.#save(new Content(data)));
  }

  /** @type {ExpressStore["destroy"]} */
  destroy(id, done) {
    if (id !== this.#request.sessionID) return super.destroy(id, done);
    callBack(done, () => this.#delete());
  }

  /** @type {(request: Request, done: Callback) => void} */
  regenerate(request, done) {
    if (!this.isSaveAhead) return super.regenerate(request, done);
    const old = this.#find();
    request.sessionStore.generate(request);
    this.#isRotated = true;
    const isNewId = request.sessionID !== old.id;
    this.#inTurn(async () => {
      if (isNewId && old.content !== undefined) this.#predecessor ??= old;
    });
    callBack(done, async () => {});
  }

  /**
   * Stores or deletes the session if that is due. Returns no promise if the response need not wait.
   *
   * @param {number} status
   * @param {import("express-session").SessionOptions} options
   * @returns {Promise<void> | undefined}
   */
  settle(status, options) {
    this.isSaveAhead = false;
    if (this.#running) return this.#running.then(() => this.settle(status, options));
    // Many applications ignore the errors of `save` and `destroy`. The others show their own page.
    if (this.#failure) return status < 400 ? Promise.reject(this.#failure) : undefined;
    const { session, sessionID } = this.#request;
    if (typeof sessionID !== "string") return undefined;
    const own = this.#find();
    if (!session) {
      const isDue = this.#predecessor || (options.unset === "destroy" && own.content);
      return isDue ? this.#delete() : undefined;
    }
    try {
      const content = new Content(session);
      const isWanted = own.content || content.hasEntries || this.#isRotated;
      const isDue = (isWanted || options.saveUninitialized) && own.needsSave(content);
      return isDue ? this.#save(content) : undefined;
    } catch (error) {
      return Promise.reject(new StoreError("saved", error));
    }
  }

  #find() {
    const id = this.#request.sessionID;
    return this.#own?.id === id ? this.#own : (this.#own = new StoredSession(this.#client, id));
  }

  /** @param {Content} content */
  #save(content) {
    const own = this.#find();
    return this.#inTurn(async () => {
      await own.save(content);
      await this.#retirePredecessor(own);
    });
  }

  #delete() {
    const own = this.#find();
    return this.#inTurn(async () => {
      await this.#retirePredecessor(undefined);
      await (own.content === undefined ? own.delete() : retire(this.#client, own));
    });
  }

  /** @param {StoredSession | undefined} heir */
  async #retirePredecessor(heir) {
    if (this.#predecessor) await retire(this.#client, this.#predecessor, heir);
    this.#predecessor = undefined;
  }

  /**
   * Keeps the order of the page's actions, because applications do not always wait for them.
   *
   * @param {() => Promise<void>} action
   */
  #inTurn(action) {
    const result = this.#running ? this.#running.then(action) : action();
    const end = (/** @type {unknown} */ failure) => {
      this.#failure = failure;
      if (this.#running === running) this.#running = undefined;
    };
    const running = (this.#running = result.then(end, end));
    return result;
  }
}

/**
 * @param {Callback | undefined} done
 * @param {() => Promise<unknown>} action
 */
function callBack(done, action) {
  callbackify(action)(done ?? (() => {}));
}

exports.ExpressStore = ExpressStore;
exports.PageStore = PageStore;
