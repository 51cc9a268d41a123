// An OpenID provider for logins.py, from the package oidc-provider. It accepts any password, and a name lists its groups after dashes.

const { readFileSync } = require("node:fs");
const { createServer } = require("node:https");

const { Provider } = require("oidc-provider");

const [issuer, certificate, key, ...redirect_uris] = process.argv.slice(2);
const provider = new Provider(issuer, {
  clients: [{ client_id: "tandem", client_secret: "lab-secret", redirect_uris }],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, preferred_username: sub, groups: sub.split("-").slice(1) }) }),
});
const { hostname, port } = new URL(issuer);
createServer({ cert: readFileSync(certificate), key: readFileSync(key) }, provider.callback()).listen(port, hostname);
