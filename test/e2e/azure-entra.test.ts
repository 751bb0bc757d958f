/** The image's files sign in with Entra ID: the test's own token service, and Azurite, over TLS. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { imageFiles } from "../deploy/shipped.ts";
import { TestCa } from "../support/certificates.ts";
import { azuriteWithOAuth } from "../support/services.ts";
import { Sandbox } from "./sandbox.ts";

/** Azurite checks audience, issuer and times, but no signature. */
function accessToken(): string {
  const now = Math.floor(Date.now() / 1000);
  const names = { aud: "https://storage.azure.com", iss: "https://sts.windows.net/tenant/" };
  const parts = [{ typ: "JWT" }, { ...names, iat: now, nbf: now - 60, exp: now + 3600 }, "none"];
  return parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
}

test("a command signs in with Entra ID, or says why it cannot", async (context) => {
  const sandbox = new Sandbox(path.join(await imageFiles(), "bin/lockd.js"));
  context.onTestFinished(() => sandbox.remove());
  const ca = await TestCa.make();
  const leaf = await ca.leaf({ usages: ["serverAuth"], hosts: ["127.0.0.1"] });
  const pem = `${leaf.certificate}${leaf.key.export({ type: "pkcs8", format: "pem" })}`;
  const pemFile = path.join(sandbox.directory, "tls");
  const caFile = path.join(sandbox.directory, "ca");
  writeFileSync(pemFile, pem);
  writeFileSync(caFile, `${ca.issued.certificate}`);

  const server = createServer({ cert: pem, key: pem }, async (request, response) => {
    const at = `https://${request.headers.host}/tenant`;
    const form = new URLSearchParams(await text(request));
    const isRight = (form.get("client_secret") ?? form.get("client_assertion")) === "hush-right";
    const respond = (status: number, body: object) =>
      response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    if (request.method === "GET") {
      const endpoints = { token_endpoint: `${at}/token`, authorization_endpoint: `${at}/auth` };
      respond(200, { ...endpoints, issuer: `${at}/v2.0`, jwks_uri: `${at}/keys` });
    } else if (isRight) respond(200, { access_token: accessToken(), expires_in: 3600 });
    else respond(401, { error: "invalid_client", error_description: "AADSTS7000215: wrong" });
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.onTestFinished(() => server.close().closeAllConnections());

  const store = `azure://lockdtest/box?endpoint=${await azuriteWithOAuth(context, pemFile)}`;
  const inherited = Object.keys(process.env).filter((name) => name.startsWith("AZURE_"));
  const run = (secret: string, more = {}) => {
    const env = {
      ...Object.fromEntries(inherited.map((name) => [name, ""])),
      NODE_EXTRA_CA_CERTS: caFile,
      // Only this credential: the rest of the chain would look for a metadata service.
      AZURE_TOKEN_CREDENTIALS: "EnvironmentCredential",
      AZURE_AUTHORITY_HOST: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
      AZURE_TENANT_ID: "tenant",
      AZURE_CLIENT_ID: "client",
      AZURE_CLIENT_SECRET: secret,
      ...more,
    };
    const words = ["run", "job", "--store", store, "--", "printenv", "LOCKD_FENCING_TOKEN"];
    return sandbox.run(words, { env });
  };
  const [right, wrong, none] = await Promise.all([run("hush-right"), run("hush-wrong"), run("")]);
  expect(right).toMatchObject({ code: 0, stdout: "1\n" });
  expect(wrong).toMatchObject({ code: 8, stderr: expect.stringContaining("AADSTS7000215") });
  expect(wrong.stderr).not.toContain("hush");
  expect(none).toMatchObject({ code: 2, stderr: expect.stringContaining("no credentials") });

  // What Azure's webhook gives a pod with a workload identity.
  const tokenFile = path.join(sandbox.directory, "token");
  writeFileSync(tokenFile, "hush-right");
  const ofPod = {
    AZURE_TOKEN_CREDENTIALS: "WorkloadIdentityCredential",
    AZURE_FEDERATED_TOKEN_FILE: tokenFile,
  };
  expect(await run("", ofPod)).toMatchObject({ code: 0, stdout: "2\n" });
});
