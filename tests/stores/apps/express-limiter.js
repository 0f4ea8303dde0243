// An Express application with express-rate-limit; limiters.py describes its pages.
const app = require('express')();
const { rateLimit } = require('express-rate-limit');
const { RedisStore } = require('rate-limit-redis');

const client = require('redis').createClient({ url: process.env.REDIS_URL, disableOfflineQueue: true });
client.on('error', console.error).connect().then(() => {
  for (const [path, limit, windowMs] of [['/hourly', 3, 3600_000], ['/brief', 1, 1000]]) {
    const store = new RedisStore({ sendCommand: (...command) => client.sendCommand(command) });
    const keyGenerator = (request) => request.query.client;
    app.get(path, rateLimit({ limit, windowMs, store, keyGenerator }), (request, response) => response.send(''));
  }
  app.listen(Number(process.env.PORT), '127.0.0.1');
});
