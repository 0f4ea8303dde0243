// oauth2-proxy, with an OpenID provider that logs everybody in and is also the upstream application.
// Access and refresh tokens are "LOGIN,REFRESHES", and a page shows the access token.
const crypto = require('crypto');
const express = require('express');

const { PORT, PROVIDER_PORT, REDIS_URL, OAUTH2_PROXY } = process.env;
const issuer = `http://127.0.0.1:${PROVIDER_PORT}`;
const { publicKey, privateKey } = crypto.generateKeyPairSync('rsa', { modulusLength: 2048 });
// A refresh token that comes twice reveals a broken lock or a lost write.
const spent = new Set(), reused = new Set();

function idToken(sub) {
  const claims = { iss: issuer, aud: 'shop', sub, email: `${sub}@shop.example`, exp: 2 ** 32 };
  const text = [{ alg: 'RS256' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${text}.${crypto.sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
}

const app = express();
app.get('/.well-known/openid-configuration', (request, response) => response.json({
  issuer, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token`, jwks_uri: `${issuer}/keys`,
}));
app.get('/keys', (request, response) => response.json({ keys: [publicKey.export({ format: 'jwk' })] }));
app.get('/authorize', ({ query }, response) => response.redirect(
  `${query.redirect_uri}?${new URLSearchParams({ code: `${crypto.randomUUID()},0`, state: query.state })}`));
app.post('/token', express.urlencoded(), ({ body }, response) => {
  const grant = body.refresh_token ?? body.code;
  const [login, count] = grant.split(',');
  if (spent.has(grant)) reused.add(login);
  spent.add(grant);
  const token = `${login},${Number(count) + 1}`;
  response.json({
    token_type: 'Bearer', expires_in: 3600, access_token: token, refresh_token: token, id_token: idToken(login),
  });
});
app.get('/', (request, response) => {
  const token = request.get('X-Forwarded-Access-Token');
  response.send(reused.has(token.split(',')[0]) ? 'a refresh token was used twice' : token);
});

app.listen(Number(PROVIDER_PORT), '127.0.0.1', () => require('child_process').spawn(OAUTH2_PROXY, [
  '--session-store-type=redis', `--redis-connection-url=${REDIS_URL}`, '--cookie-refresh=1ms',
  `--http-address=127.0.0.1:${PORT}`, `--redirect-url=http://127.0.0.1:${PORT}/oauth2/callback`,
  '--provider=oidc', `--oidc-issuer-url=${issuer}`, '--client-id=shop', '--client-secret=for tests',
  `--upstream=${issuer}`, '--pass-access-token', '--email-domain=*', '--skip-provider-button',
  `--cookie-secret=${'k'.repeat(32)}`, '--cookie-secure=false', '--request-logging=false',
], { stdio: 'inherit' }).on('exit', () => process.exit(1)));
