// The steps of the small application, which ../README.md describes.
const { randomBytes } = require("node:crypto");
const { once } = require("node:events");
const { connect } = require("node:net");

const SHOWN = ["user", "cart", "token", "verified", "colour", "size", "text"];

/** @param {{ headers: { cookie?: string } }} request */
async function wait(request) {
  const port = Number(/backend=(\d+)/.exec(request.headers.cookie)[1]);
  await once(connect(port, "127.0.0.1").resume(), "close");
}

/** @param {{ headers: { cookie?: string } }} request */
async function* lines(request) {
  yield "first\n";
  await wait(request);
  yield "last\n";
}

/**
 * Runs the steps of a request, and returns the answer and the last step.
 *
 * @param {any} request
 * @param {{ rotate(): Promise<void>, logout(): Promise<void> }} framework
 * @returns {Promise<[object, string]>}
 */
async function run(request, { rotate, logout }) {
  const results = {};
  const set = (name, value) => (request.session[name] = value);
  const remove = (name) => {
    const value = request.session[name] ?? null;
    delete request.session[name];
    return value;
  };
  const steps = {
    set,
    rotate,
    logout,
    add: (item) => (request.session.cart ??= []).push(item),
    take: (name) => (results.take = remove(name)),
    fill: (length) => set("text", randomBytes(length / 2).toString("hex")),
    verify: () => set("verified", request.session.user),
    login: (user) => rotate().then(() => set("user", user)),
    submit: (user) => request.session.token && steps.login(user).then(() => steps.take("token")),
    flash: (text) => set("flash", text),
    flashed: () => (results.flashed = remove("flash")),
    coupon: () => set("coupon", "10 %"),
    wait: () => wait(request),
    throw: () => Promise.reject(new Error("the page has crashed")),
    redirect() {},
    stream() {},
  };
  const list = request.query.do?.split(",").filter(Boolean) ?? [];
  for (const [name, ...words] of list.map((step) => step.split(":"))) await steps[name](...words);
  const attributes = SHOWN.map((name) => [name, request.session?.[name] ?? null]);
  return [{ ...Object.fromEntries(attributes), ...results }, list.at(-1)];
}

module.exports = { lines, run };
