/** The names under which a client accepts a server, and a plain server accepts a request. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import path from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, expect, type TestContext, test } from "vitest";
import { webSocketPath, webSocketProtocol } from "../../src/api/websocket/protocol.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { createClient } from "../../src/index.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import type { LeafOptions } from "../../src/security/issue.ts";
import { foreignHost } from "../../src/server/http/origin-check.ts";
import { TestCa } from "../support/certificates.ts";
import { Fleet } from "../support/fleet.ts";

const directory = mkdtempSync(path.join(tmpdir(), "lockd-names-"));
afterAll(() => rmSync(directory, { recursive: true }));

const ca = await TestCa.make();
const { pem: bundlePem } = await ca.client();
const credentials = credentialsIn(bundlePem, "test");
const billing = { uris: [], hosts: ["billing.example.org"] };

async function startWith(fleet: Fleet, leaf: Partial<LeafOptions>, settings = {}) {
  const { pem, serial } = await ca.server(leaf);
  const bundle = path.join(directory, serial);
  writeFileSync(bundle, pem, { mode: 0o600 });
  return await fleet.start({ bundle, ...settings });
}

/** The outcome of a call with each HTTP library, and over a WebSocket. */
function outcomesAt(endpoints: string, context: TestContext): Promise<string[]> {
  const transports = [
    { httpLibrary: "node", wire: "never" },
    { httpLibrary: "undici", wire: "never" },
    { wire: "first" },
  ] as const;
  return Promise.all(
    transports.map((transport) => {
      const lockd = new HttpLockd({ endpoints, credentials, ...transport });
      context.onTestFinished(() => lockd.close());
      return lockd.status({ key: "k" }).then(() => "accepted", String);
    }),
  );
}

test.for<[string, Partial<LeafOptions>]>([
  ["a company's certificate for its address", { uris: [], hosts: ["127.0.0.1"] }],
  ["the certificate of a lockd server at another address", { hosts: ["locks.example.org"] }],
  ["a certificate that lockd issued without hosts", { uris: [], hosts: ["*"] }],
])("a client accepts a server with %s", async ([, leaf], context) => {
  const { url } = await startWith(new Fleet(context), leaf);
  expect(await outcomesAt(url, context)).toEqual(["accepted", "accepted", "accepted"]);
});

test.for<[string, Partial<LeafOptions>]>([
  ["another service", billing],
  ["a lockd client", { ...billing, uris: ["spiffe://lockd/sdk/billing"] }],
])("a client refuses the certificate of %s, unless it names it", async ([, leaf], context) => {
  const { url: endpoints } = await startWith(new Fleet(context), leaf);
  for (const outcome of await outcomesAt(endpoints, context)) {
    expect(outcome).toMatch(/dns:billing\.example\.org.*not for 127\.0\.0\.1.*--server-name/);
  }
  const client = createClient({ endpoints, bundlePem, serverName: "billing.example.org" });
  await client.withLease("k", () => {}).finally(() => client.close());
});

async function ask(url: string, headers: Record<string, string>) {
  const tls = { ...credentials.tls, checkServerIdentity: () => undefined };
  const request = (url.startsWith("https") ? https : http).get(url, { ...tls, headers });
  const [response] = await Promise.race([once(request, "response"), once(request, "upgrade")]);
  const body = response.statusCode === 101 ? "" : await text(response);
  response.socket?.destroy();
  return `${response.statusCode} ${body}`;
}

test.for([
  ["127.0.0.1", /^200 /],
  ["billing.example.org", /not for 127\.0\.0\.1.*--rights-file/],
] as const)("a standby checks an owner with a certificate for %s", async (row, context) => {
  const [host, expected] = row;
  const fleet = new Fleet(context);
  await startWith(fleet, { uris: [], hosts: [host] }, { ha: "concurrent" });
  const standby = await startWith(fleet, {}, { ha: "concurrent" });
  // The name that counts is the owner's, not the one by which the client calls the standby.
  const response = await ask(`${standby.url}/v1/queue/stats?queue=q`, {
    host: "billing.example.org",
  });
  expect(response).toMatch(expected);
});

const upgrade = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": Buffer.alloc(16).toString("base64"),
  "sec-websocket-protocol": webSocketProtocol,
};

test.for(["false", "true"])(
  "on loopback, every listener refuses a foreign Host with disable-mtls %s",
  async (isDisabled, context) => {
    const { url, said } = await new Fleet(context).start({
      "disable-mtls": isDisabled,
      "metrics-listen": "127.0.0.1:0",
    });
    const targets = [
      [`${url}/healthz`, {}, 200],
      [`${url}/nothing`, {}, 404],
      [url + webSocketPath, upgrade, 101],
      [`${said("metrics.listening")[0]?.address}/metrics`, {}, 200],
    ] as const;
    for (const [target, headers, status] of targets) {
      expect(await ask(target, { ...headers, host: "localhost" })).toMatch(`${status} `);
      const refusal = await ask(target, { ...headers, host: "shop.example" });
      expect(refusal).toMatch(/^403 .*proxy send Host: localhost, or name it with --self/s);
    }
  },
);

test("a server on loopback accepts the host of --self", async (context) => {
  const { url } = await new Fleet(context).start({ self: "http://locks.example:9341" });
  expect(await ask(`${url}/healthz`, { host: "Locks.example.:80" })).toMatch(/^200 /);
  expect(await ask(`${url}/healthz`, { host: "shop.example" })).toMatch(/^403 /);
});

test("a listener on all addresses accepts every Host", () => {
  const socket = { localAddress: "127.0.0.1" };
  const request = { headers: { host: "locks.example" }, httpVersion: "1.1", socket } as never;
  const refuses = (host: string) => !!foreignHost(request, { proto: "tcp", host, port: 1 });
  expect(["", "0.0.0.0", "::", "::1", "localhost"].filter(refuses)).toEqual(["::1", "localhost"]);
});
