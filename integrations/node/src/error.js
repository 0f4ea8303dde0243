"use strict";

/**
 * A failure of the session store. It never has the code `ENOENT`, not even for a missing socket
 * file, because Express and Fastify take that code for a miss.
 */
class StoreError extends Error {
  name = "StoreError";
  code = "ERR_SESSION_STORE";

  /**
   * @param {"read" | "saved" | "deleted"} action
   * @param {unknown} cause
   */
  constructor(action, cause) {
    const reason = cause instanceof Error ? cause.message : cause;
    super(`the session could not be ${action}: ${reason}`, { cause });
    this.status = this.statusCode = action === "read" ? 503 : 500;
  }
}

exports.StoreError = StoreError;
