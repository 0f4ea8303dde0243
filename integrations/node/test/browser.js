"use strict";

/** Requests pages, and keeps their cookies. */
class Browser {
  /** @type {Record<string, string>} */
  cookies = {};

  /** @param {import("node:http").Server} server */
  constructor(server) {
    const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
    this.origin = `http://127.0.0.1:${port}`;
  }

  get cookie() {
    return Object.entries(this.cookies)
      .map((pair) => pair.join("="))
      .join("; ");
  }

  /** @param {string} path */
  async open(path) {
    const headers = { cookie: this.cookie };
    const response = await fetch(this.origin + path, { headers, redirect: "manual" });
    for (const line of response.headers.getSetCookie()) {
      const [name, value] = line.split(/[=;]/);
      if (value) this.cookies[name] = value;
      else delete this.cookies[name];
    }
    return response;
  }

  /**
   * Returns the status and the body.
   *
   * @param {string} path
   */
  async get(path) {
    const response = await this.open(path);
    return `${response.status} ${await response.text()}`;
  }
}

/** Lets a test stop a page, or a command, at one point. */
class Pause {
  reach = () => {};
  resume = () => {};
  /** @type {Promise<void>} */
  reached = new Promise((resolve) => (this.reach = resolve));
  /** @type {Promise<void>} */
  resumed = new Promise((resolve) => (this.resume = resolve));

  wait() {
    this.reach();
    return this.resumed;
  }
}

module.exports = { Browser, Pause };
