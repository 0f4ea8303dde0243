"use strict";

const fastifySession = require("@fastify/session");
const { Client } = require("./client");
const { StoreError } = require("./error");
const { FastifyStore, storedOf } = require("./fastify-store");
const { parseOptions } = require("./settings");

/** @import { FastifyReply, FastifyRequest } from "fastify" */

/** @type {typeof import("../types/fastify")} */
async function session(fastify, allOptions) {
  const [settings, options] = parseOptions(allOptions);
  const store = new FastifyStore(new Client(settings), options.rolling !== false);
  await fastify.register(fastifySession, { ...options, store });
  const name = options.cookieName || "sessionId";
  // A rotation replaces the item in one write. If that write fails, its outcome may be unknown, so
  // the browser keeps the old cookie and gets the new one under this name. One of them is valid.
  const spareName = `${name}.next`;

  fastify.addHook("onRequest", (request, reply, done) => {
    const spare = request.cookies?.[spareName];
    if (!spare || !request.session.sessionId) return done();
    const end = (/** @type {Error | undefined} */ error) => {
      const { path, domain, secure } = request.session.cookie;
      if (!error) reply.clearCookie(spareName, { path, domain, secure });
      done(error);
    };
    if (storedOf(request.session)) end(undefined);
    else fastify.decryptSession(spare, request, end);
  });
  fastify.addHook("onError", (request, reply, error, done) => {
    if (!(error instanceof StoreError)) return done();
    if (request.session) store.abandon(request.session);
    reply.code(error.statusCode).removeHeader("location").removeHeader("set-cookie");
    const rotated = store.failedRotations.get(error);
    if (rotated) reply.setCookie(spareName, rotated.encryptedSessionId, rotated.cookie.toJSON());
    done();
  });
  fastify.addHook("onSend", (request, reply, _payload, done) => {
    withdrawCookie(request, reply, name);
    done();
  });
}

/**
 * Removes a cookie that the store has not just confirmed, and the deletion of a cookie whose
 * session has ended. Both could replace the cookie of another page's login.
 *
 * @param {FastifyRequest} request
 * @param {FastifyReply} reply
 * @param {string} name
 */
function withdrawCookie({ session, cookies }, reply, name) {
  const header = reply.getHeader("set-cookie");
  if (header === undefined || !session?.encryptedSessionId) return;
  const stored = storedOf(session);
  const isAlive = stored?.content !== undefined && !stored.hasEnded;
  if (isAlive && (stored.isWritten || !cookies[name]?.endsWith(session.encryptedSessionId))) return;
  // While the session is alive, only the application deletes the cookie.
  const kept = [header]
    .flat()
    .map(String)
    .filter((line) => !line.startsWith(`${name}=`) || (isAlive && line.startsWith(`${name}=;`)));
  reply.removeHeader("set-cookie");
  if (kept.length > 0) reply.header("set-cookie", kept);
}

// Fastify documents this property for plugins whose hooks apply to the scope that registers them.
module.exports = Object.assign(session, { [Symbol.for("skip-override")]: true });
