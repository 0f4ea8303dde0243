"use strict";

const { once } = require("node:events");
const net = require("node:net");

/**
 * Returns the reply to a command, or undefined to close the connection instead.
 *
 * @typedef {(line: string, run: () => string) => string | undefined | Promise<string | undefined>} Fault
 */

/** The few commands of memcached that the package uses, with faults at exact points. */
class FakeServer {
  /** @type {Map<string, { value: string, flags: string, ttl: number, cas: number }>} */
  items = new Map();
  /** @type {string[]} */
  lines = [];
  /** @type {Fault} */
  fault = (_line, run) => run();
  address = "";

  #cas = 0;

  /** @param {import("node:test").TestContext} test */
  static async start(test) {
    const fake = new FakeServer();
    const server = net.createServer((socket) => {
      socket.unref();
      fake.#serve(socket).catch(() => socket.destroy());
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    test.after(() => void server.close());
    fake.address = `127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}`;
    return fake;
  }

  /** The stored sessions, parsed. */
  get sessions() {
    const items = [...this.items].filter(([key]) => key.startsWith("sess:"));
    return items.map(([, { value }]) => JSON.parse(value));
  }

  /**
   * Applies `fault` to the next command that matches.
   *
   * @param {RegExp} pattern
   * @param {Fault} fault
   */
  once(pattern, fault) {
    const usual = this.fault;
    this.fault = (line, run) => {
      if (!pattern.test(line)) return usual(line, run);
      this.fault = usual;
      return fault(line, run);
    };
  }

  /** @param {RegExp} pattern */
  refuse(pattern) {
    this.fault = (line, run) => (pattern.test(line) ? "SERVER_ERROR no quorum" : run());
  }

  /** @param {net.Socket} socket */
  async #serve(socket) {
    let input = "";
    for await (const chunk of socket.setEncoding("utf8")) {
      input += chunk;
      const command = /^((?:add|cas|set) .*)\r\n(.*)\r\n|^(m[gd] .*)\r\n/;
      for (let match; (match = command.exec(input));) {
        input = input.slice(match[0].length);
        const [line, value] = [match[1] ?? match[3], match[2]];
        this.lines.push(line);
        const reply = await this.fault(line, () => this.#run(line, value));
        if (reply === undefined) return void socket.destroy();
        socket.write(`${reply}\r\n`);
      }
    }
  }

  /**
   * @param {string} line
   * @param {string} value
   */
  #run(line, value) {
    const [name, key, flags, ttl, len, cas] = line.split(" ");
    const item = this.items.get(key);
    if (name === "md") return this.items.delete(key) ? "HD" : "NF";
    if (name === "mg") {
      if (item === undefined) return "EN";
      const head = `VA ${Buffer.byteLength(item.value)} c${item.cas} t${item.ttl} f${item.flags}`;
      return `${head}\r\n${item.value}`;
    }
    if (Number(len) !== Buffer.byteLength(value)) return "CLIENT_ERROR bad data chunk";
    if (name === "add" && item) return "NOT_STORED";
    if (name === "cas" && item?.cas !== Number(cas)) return item ? "EXISTS" : "NOT_FOUND";
    this.items.set(key, { value, flags, ttl: Number(ttl), cas: ++this.#cas });
    if (Number(ttl) < 0) this.items.delete(key);
    return "STORED";
  }
}

module.exports = { FakeServer };
