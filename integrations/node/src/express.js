"use strict";

const expressSession = require("express-session");
const { Client } = require("./client");
const { ExpressStore, PageStore } = require("./express-store");
const { Gate, outputOf } = require("./gate");
const { slackMs } = require("./lifetime");
const { parseOptions } = require("./settings");

/** @import { Request, RequestHandler } from "express" */

/**
 * @param {import("../types/express").Options} allOptions
 * @returns {import("../types/express").Middleware}
 */
function session(allOptions) {
  const [settings, given] = parseOptions(allOptions);
  const client = new Client(settings);
  const store = new ExpressStore(client);
  const options = { ...given, resave: false, saveUninitialized: given.saveUninitialized ?? true };
  // Invalid options must fail now, not in the first request.
  expressSession({ ...options, store });

  /** @type {(...args: Parameters<RequestHandler>) => void} */
  function raftcachedSession(request, response, next) {
    const page = new PageStore(client, request);
    const output = outputOf(response);
    expressSession({ ...options, store: page })(request, response, (error) => {
      // WebSocket servers pass a stand-in for the response.
      if (!Object.is(request.sessionStore, page) || !output.flushHeaders) return next(error);
      const { writeHead } = response;
      // express-session would save after the headers, and with `unset` delete an unreadable session.
      Object.assign(response, output);
      if (error) return next(error);
      page.isSaveAhead = true;
      /** @type {typeof output.writeHead} */
      const writeHeadAndCookie = (...args) => {
        const send = () =>
          Reflect.apply(page.maySendCookie ? writeHead : output.writeHead, response, args);
        return options.rolling ? withSlack(request, send) : send();
      };
      new Gate(
        response,
        { ...output, writeHead: writeHeadAndCookie },
        (status) => page.settle(status, options),
        // As in `response.render`, `request.next` also reaches the handlers of a nested router.
        (failure) => (request.next ?? next)(failure),
      );
      next();
    });
  }
  return Object.assign(raftcachedSession, { store });
}

/**
 * Gives a rolling cookie the slack of its item, because it is only renewed together with the item.
 *
 * @param {Request} request
 * @param {() => unknown} sendCookie
 */
function withSlack({ session }, sendCookie) {
  const maxAge = session?.cookie?.originalMaxAge;
  if (typeof maxAge !== "number") return sendCookie();
  session.cookie.originalMaxAge = maxAge + slackMs(maxAge);
  try {
    return sendCookie();
  } finally {
    session.cookie.originalMaxAge = maxAge;
  }
}

module.exports = session;
