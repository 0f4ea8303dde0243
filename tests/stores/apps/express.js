// An Express application whose pages count clicks.
const app = require('express')();

// PAGE guard
// PAGE settings
// REDIS_PAGE redis

app.use((request, response, next) => {
  const backend = /backend=(\d+)/.exec(request.headers.cookie);
  if (!backend) return next();
  require('net').connect(Number(backend[1]), '127.0.0.1').on('close', () => next()).resume();
});

function click(request, response) {
  const lifetime = /lifetime=(\d+)/.exec(request.headers.cookie);
  if (lifetime) request.session.cookie.maxAge = lifetime[1] * 1000 || null;
  request.session.clicks = (request.session.clicks || 0) + 1;
  response.send(String(request.session.clicks));
}
app.get('/', click);
// Unlike `/`, this page fails if its count is not stored.
app.get('/saved', ({ session }, response, next) => {
  session.clicks = (session.clicks || 0) + 1;
  session.save(error => error ? next(error) : response.send(String(session.clicks)));
});
app.get('/read', (request, response) => response.send(String(request.session.clicks)));
app.get('/login', (request, response) => {
  const { clicks } = request.session;
  request.session.regenerate(() => {
    request.session.clicks = clicks;
    click(request, response);
  });
});
app.get('/logout', (request, response) => request.session.destroy(() => response.send('')));
app.listen(Number(process.env.PORT), '127.0.0.1');
