"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { Connection, Refusal } = require("./connection");

/** @import { Reply } from "./replies" */
/** @import { Settings } from "./settings" */

const OUTCOME_UNKNOWN = "SERVER_ERROR timed out, outcome unknown";
const RETRY_PAUSE_MS = 50;

/**
 * Connects on demand, and repeats a request whose outcome is unknown, so every write must be
 * conditional. A request takes at most twice `timeout` plus `retry`.
 */
class Client {
  /**
   * Reads have a connection of their own, so that they do not wait for other users' writes.
   *
   * @type {{ read?: Connection, write?: Connection }}
   */
  #connections = {};

  /** @param {Settings} settings */
  constructor(settings) {
    this.settings = settings;
  }

  /**
   * @param {string} request
   * @returns {Promise<Reply>}
   */
  async run(request) {
    let deadline;
    for (;;) {
      try {
        const reply = await this.#connect(request.startsWith("mg ") ? "read" : "write").send(
          request,
        );
        if (reply.line === OUTCOME_UNKNOWN) throw new Error(reply.line);
        reply.isRepeated = deadline !== undefined;
        return reply;
      } catch (error) {
        deadline ??= performance.now() + this.settings.retryMs;
        if (error instanceof Refusal || performance.now() + RETRY_PAUSE_MS > deadline) throw error;
        await sleep(RETRY_PAUSE_MS);
      }
    }
  }

  /** @param {"read" | "write"} kind */
  #connect(kind) {
    const known = this.#connections[kind];
    return known?.isOpen ? known : (this.#connections[kind] = new Connection(this.settings));
  }
}

exports.Client = Client;
