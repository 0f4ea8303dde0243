// connect-redis on database 1, as an application sets it up.
import { RedisStore } from "connect-redis";
import { createClient } from "redis";

/** @param {string} address */
export function connect(address) {
  const client = createClient({ url: `redis://${address}/1` });
  // Without this listener, a lost connection ends the process.
  client.on("error", () => {}).connect();
  const store = new RedisStore({ client });
  // @fastify/session 11.2 requires this adapter. It is not atomic, because the Redis port has no
  // command for that.
  store.compareAndSet = (id, generation, session, done) =>
    store.get(id, (error, stored) => {
      if (error) return done(error);
      if (stored && (stored.__fastifySessionMetadata?.generation ?? id) === generation) {
        return store.set(id, session, done);
      }
      done(Object.assign(new Error("the session has ended"), { code: "ENOENT" }));
    });
  return store;
}
