"use strict";

// Short-lived markers tell a change of the ID from a logout, because both delete the item. Only a
// page that has already read the item asks for them, so they give an old cookie nothing. They
// consist of digests, and so reveal neither data nor an ID. A missing marker means a logout.
//
//     raftcached:moved:OLD   NEW, and the outline of the new content
//     raftcached:alive:NEW   empty; it is deleted with NEW

const { createHash } = require("node:crypto");
const { withValue } = require("./connection");
const { StoreError } = require("./error");
const { expect } = require("./replies");

/** @import { Client } from "./client" */
/** @import { StoredSession } from "./stored-session" */

const MOVED = "raftcached:moved:";
const ALIVE = "raftcached:alive:";
const TTL_S = 60;

/**
 * Deletes a session that this page has read or saved.
 *
 * If another page has ended the session first, `heir` ends too, so that a new ID cannot carry a
 * session past its logout. If another page has changed the ID first, both must arrive at the same
 * outline, as the requests of a double click do. Otherwise this page fails, because one of the two
 * may be a logout.
 *
 * @param {Client} client
 * @param {StoredSession} old
 * @param {StoredSession} [heir] the session under its new ID, which is stored; none for a logout
 */
async function retire(client, old, heir) {
  const [oldName, heirName] = [digest(old.key), digest(heir?.key ?? "")];
  const outline = digest(heir?.content?.outline ?? "");
  const markers = [`md ${ALIVE}${oldName}`];
  if (heir !== undefined) {
    markers.push(withValue(`add ${ALIVE}${heirName} 0 ${TTL_S}`, ""));
    markers.push(withValue(`add ${MOVED}${oldName} 0 ${TTL_S}`, `${heirName} ${outline}`));
  }
  try {
    const marked = Promise.allSettled(markers.map((marker) => client.run(marker)));
    const [wasThere] = await Promise.all([old.delete(), marked]);
    if (wasThere) return;
    const move = (await read(client, MOVED + oldName)) ?? "";
    const [, rival, rivalOutline] = /^(\w{32}) (\w{32})$/.exec(move) ?? [];
    const isRivalAlive =
      rival !== undefined &&
      rival !== heirName &&
      (await read(client, ALIVE + rival)) !== undefined;
    if (isRivalAlive && rivalOutline === outline) return;
    if (heir !== undefined)
      await Promise.all([heir.delete(), client.run(`md ${ALIVE}${heirName}`)]);
    if (isRivalAlive) throw new Error("another page has changed its ID meanwhile");
  } catch (error) {
    throw error instanceof StoreError ? error : new StoreError("deleted", error);
  }
}

/**
 * @param {Client} client
 * @param {string} marker
 */
async function read(client, marker) {
  const reply = await client.run(`mg ${marker} v`);
  return expect(reply, "VA", "EN") === "VA" ? reply.value : undefined;
}

/** @param {string} text */
function digest(text) {
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}

exports.retire = retire;
