// The small application on Fastify.
const { Readable } = require("node:stream");
const { lines, run } = require("./steps");

const root = require("fastify")({ logger: { level: "error" } });
root.get("/plain", async () => "");
root.register(async (app) => {
  await require("./settings")(app);
  app.get("/", async (request, reply) => {
    const names = () => Object.keys(request.session).filter((name) => !/^(__|cookie$)/.test(name));
    const [answer, last] = await run(request, {
      rotate: () => request.session.regenerate(names()),
      logout: () => request.session.destroy(),
    });
    if (last === "redirect") return reply.redirect("/");
    return last === "stream" ? Readable.from(lines(request)) : answer;
  });
});
root.listen({ port: Number(process.env.PORT), host: "127.0.0.1" });
