// A provider of OpenID Connect for the system tests: `node provider.js PORT ISSUER REDIRECT_URI`.
//
// It has new keys at each start. Two routes are added to those of oidc-provider:
//
// * /interaction/ID asks for the name of an account, and accepts it without a password.
// * /job-token?audience=A&seconds=N&claims=JSON returns an ID token, as a CI system gives it to a job.
import { createPrivateKey, generateKeyPairSync, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const [port, issuer, redirect] = process.argv.slice(2);
const SCOPES = "openid email groups";
const GROUPS = { author: ["staff", "ml-team"], guest: [] };
const FORM = `<!doctype html><title>Test provider</title>
<form><label>Account <input name="account"></label><button>Continue</button></form>`;

// Node.js can deadlock when it exports a generated key object as JWK. A key that it reads from PEM is safe.
const pair = generateKeyPairSync("rsa", {
  modulusLength: 2048,
  publicKeyEncoding: { type: "spki", format: "pem" },
  privateKeyEncoding: { type: "pkcs8", format: "pem" },
});
const privateKey = createPrivateKey(pair.privateKey);
const client = (id) => ({ client_id: id, client_secret: "secret of the test", redirect_uris: [redirect] });
const provider = new Provider(issuer, {
  clients: ["meson", "meson-jobs", "other-service"].map(client),
  jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  features: { devInteractions: { enabled: false } },
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] }),
  }),
  renderError: (context, error) => {
    context.body = error;
  },
});

async function interact(request, response, query) {
  const accountId = query.get("account");
  if (!accountId) return response.setHeader("Content-Type", "text/html").end(FORM);
  const grant = new provider.Grant({ accountId, clientId: "meson" });
  grant.addOIDCScope(SCOPES);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

async function issueJobToken(response, query) {
  const token = new provider.IdToken({}, { client: await provider.Client.find(query.get("audience")) });
  const claims = { jti: randomUUID(), ...JSON.parse(query.get("claims")) };
  for (const [name, value] of Object.entries(claims)) token.set(name, value);
  const expiresAt = Math.floor(Date.now() / 1000) + Number(query.get("seconds"));
  response.end(await token.issue({ use: "idtoken", expiresAt }));
}

const standard = provider.callback();
createServer(async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, issuer);
  if (pathname.startsWith("/interaction/")) await interact(request, response, searchParams);
  else if (pathname === "/job-token") await issueJobToken(response, searchParams);
  else await standard(request, response);
}).listen(Number(port), "127.0.0.1");
