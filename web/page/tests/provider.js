// An OpenID Connect provider for team.spec.ts: `node provider.js ISSUER KEY CERTIFICATE`. It needs a process of its own,
// because the tests block while swarmctl runs. Groups and addresses are only at its UserInfo endpoint.

import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

const [issuer = "", key = "", certificate = ""] = process.argv.slice(2);

/** @type {Record<string, object>} */
const ACCOUNTS = {
  sam: { email: "Sam@example.com", email_verified: true, groups: ["staff", "shop"] },
  una: { email: "una@example.com", email_verified: false, groups: ["staff"] },
};

const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "swarmd",
      client_secret: "s3cret/+",
      redirect_uris: ["https://ops.example.com/login/callback"],
    },
  ],
  claims: { email: ["email", "email_verified"], profile: ["preferred_username"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, preferred_username: id, ...ACCOUNTS[id] }),
  }),
});

/**
 * Lists the accounts, and logs in the one that is clicked.
 * @param {import("node:http").IncomingMessage} request
 * @param {import("node:http").ServerResponse} response
 */
async function interact(request, response) {
  const accountId = new URL(request.url ?? "", issuer).searchParams.get("account");
  if (!accountId) {
    const links = Object.keys(ACCOUNTS).map((id) => `<a href="?account=${id}">${id}</a>`);
    response.setHeader("content-type", "text/html").end(links.join(" "));
    return;
  }
  const grant = new provider.Grant({ accountId, clientId: "swarmd" });
  grant.addOIDCScope("openid email profile groups");
  await provider.interactionFinished(request, response, {
    login: { accountId },
    consent: { grantId: await grant.save() },
  });
}

const serve = provider.callback();
const { hostname, port } = new URL(issuer);
createServer({ key: readFileSync(key), cert: readFileSync(certificate) }, (request, response) => {
  void (request.url?.startsWith("/interaction/") ? interact(request, response) : serve(request, response));
}).listen(Number(port), hostname, () => process.send?.("listening"));
