// The session commands of Express, sent by ioredis. run.sh describes the requests and replies.
const { randomBytes, randomUUID } = require("node:crypto");
const { createServer } = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");

const [port, store, connections] = process.argv.slice(2);
const clients = Array.from({ length: Number(connections) }, () => new Redis(`redis://${store}`));
let pageCount = 0;

/**
 * @param {import("node:http").IncomingMessage} request
 * @param {import("node:http").ServerResponse} response
 * @returns {Promise<void>}
 */
async function serve(request, response) {
  const client = clients[pageCount++ % clients.length];
  const id = request.headers.cookie?.slice("id=".length) || randomUUID();
  const began = performance.now();
  const count = parseInt((await client.get(`sess:${id}`)) ?? "0") + 1;
  const workBegan = performance.now();
  await sleep(Number(request.url?.slice("/?".length)) / 1000);
  const session = `${count} ${randomBytes(522).toString("base64")}`;
  const workMs = performance.now() - workBegan;
  await client.setex(`sess:${id}`, 1800, session);
  response.end(`${id} ${count} ${Math.round((performance.now() - began - workMs) * 1000)};`);
}

createServer({ keepAliveTimeout: 0 }, serve).listen(Number(port), "127.0.0.1");
