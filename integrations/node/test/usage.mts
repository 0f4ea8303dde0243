// TypeScript checks this file, which uses the package as an ES module.
import express from "express";
import { fastify } from "fastify";
import expressSession from "raftcached/express";
import fastifySession from "raftcached/fastify";

express()
  .use(expressSession({ address: "127.0.0.1:11211", secret: "secret", rolling: true }))
  .get("/", (request, response) => void response.send(request.session.id));

fastify()
  .register(fastifySession, { passwordFile: "password", secret: "secret" })
  .get("/", async (request) => request.session.sessionId);

// @ts-expect-error The package brings its own store.
expressSession({ secret: "secret", store: undefined });
