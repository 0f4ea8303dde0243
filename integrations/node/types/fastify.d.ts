import type { FastifySessionOptions } from "@fastify/session";
import type { FastifyInstance } from "fastify";
import type { StoreOptions } from "./options";

/** Registers @fastify/session, with its sessions in raftcached. */
declare function session(fastify: FastifyInstance, options: session.Options): Promise<void>;

declare namespace session {
  interface Options extends Omit<FastifySessionOptions, "store">, StoreOptions {}
}

export = session;
