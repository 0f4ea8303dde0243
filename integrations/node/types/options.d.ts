/** The options that the package adds to those of express-session and @fastify/session. */
export interface StoreOptions {
  /** The agent's memcached port, as `HOST:PORT` or `unix:///PATH`. Default: `127.0.0.1:11211`. */
  address?: string | undefined;
  /** The start of each key. Default: `sess:`. */
  prefix?: string | undefined;
  /** The seconds that a session lasts if its cookie has no expiry. Default: 86400. */
  ttl?: number | undefined;
  /** A file whose first line is `NAME:PASSWORD`. It is read once, at the start. */
  passwordFile?: string | undefined;
  user?: string | undefined;
  password?: string | undefined;
  /** The seconds to wait for a reply. Keep them above the agent's 2 s. Default: 3. */
  timeout?: number | undefined;
  /** The seconds to keep reconnecting, as during a restart of the agent. Default: 3. */
  retry?: number | undefined;
}
