// The small application on Express.
const { Readable } = require("node:stream");
const { promisify } = require("node:util");
const { lines, run } = require("./steps");

/** @type {import("express").RequestHandler} */
function shop(request, response, next) {
  const call = (name) => promisify(request.session[name]).call(request.session);
  async function rotate() {
    const entries = { ...request.session };
    await call("regenerate");
    Object.assign(request.session, entries);
  }
  run(request, { rotate, logout: () => call("destroy") }).then(([answer, last]) => {
    if (last === "redirect") response.redirect("/");
    else if (last === "stream") Readable.from(lines(request)).pipe(response);
    else response.json(answer);
  }, next);
}

const app = require("express")();
app.get("/plain", (request, response) => response.end());
require("./settings")(app).then(() => {
  app.get("/", shop).listen(Number(process.env.PORT), "127.0.0.1");
});
