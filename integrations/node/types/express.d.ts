import type { RequestHandler } from "express";
import type { SessionOptions, Store } from "express-session";
import type { StoreOptions } from "./options";

/** Returns express-session's middleware, with its sessions in raftcached. */
declare function session(options: session.Options): session.Middleware;

declare namespace session {
  interface Options extends Omit<SessionOptions, "store">, StoreOptions {}

  interface Middleware extends RequestHandler {
    /** Reads, saves and deletes sessions outside a request. */
    store: Store;
  }
}

export = session;
