/** `--ha concurrent`: a passive server hands requests on to the owner. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test } from "vitest";
import { renewalPath } from "../../../../src/api/endpoints.ts";
import { createClient } from "../../../../src/index.ts";
import { call, RawConnection } from "../../../server/raw-http.ts";
import { Http2Client, presenting, reachWith } from "../../../server/tls-clients.ts";
import { authority, type TestBundle, TestCa } from "../../../support/certificates.ts";
import { Fleet, leaseMs } from "../../../support/fleet.ts";
import { until } from "../../../support/until.ts";

const ha = "concurrent";
const passive = { status: 503, json: { error: "node_passive" } };
const acquiring = (key: string, more: object = {}) => ({
  body: JSON.stringify({ key, owner: "w", block_seconds: -1, ...more }),
});

/** A standby whose owner claims to be at a server of the test. */
async function behindImpostor(context: TestContext, handle: RequestListener) {
  // Frame 2 is the owner's claim.
  const impostor = createServer((request, response) =>
    request.url?.endsWith(renewalPath) ? response.end('{"frame":2}') : handle(request, response),
  ).listen(0, "127.0.0.1");
  await once(impostor, "listening");
  context.onTestFinished(() => impostor.close().closeAllConnections());
  const fleet = new Fleet(context);
  await fleet.start({ self: `http://127.0.0.1:${(impostor.address() as AddressInfo).port}` });
  return { fleet, impostor, standby: await fleet.start({ ha }) };
}

test("a standby does not pass itself off as the owner to other islands", async (context) => {
  const { standby } = await behindImpostor(context, (_request, response) => response.end("{}"));
  expect((await call(`${standby.url}/v1/describe?key=k`)).status).toBe(200);
  expect((await call(`${standby.url}/v1/tc/standing`, { body: "" })).status).toBe(503);
});

test("a standby does not pass on a certificate chain that its caller names", async (context) => {
  const chains: unknown[] = [];
  const { standby } = await behindImpostor(context, (request, response) => {
    chains.push(request.headers["x-lockd-caller-chain"]);
    response.end("{}");
  });
  const headers = { "x-lockd-caller-chain": "AAAA" };
  await call(`${standby.url}/v1/describe?key=k`, { headers });
  expect(chains).toEqual([undefined]);
});

test("state and queries pass through a standby", async (context) => {
  const fleet = new Fleet(context);
  const [, standby] = [await fleet.start(), await fleet.start({ ha })];
  const client = createClient({ endpoints: standby.url });
  context.onTestFinished(() => client.close());
  const state = { text: "x".repeat(300_000) };
  const lease = await client.acquire({ key: "k", owner: "w", ttlMs: 600_000 });
  await lease.save(state);
  await lease.release();
  expect((await call(`${standby.url}/v1/get?key=k&public=1`)).json).toEqual(state);
  const missing = await call(`${standby.url}/v1/attachment?key=k&name=none&public=1`);
  expect(missing.status).toBe(404);
  const raw = new RawConnection(standby.url);
  const query = "/v1/query?return=documents&refresh=wait_for";
  raw.say(`POST ${query} HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}`);
  expect(await raw.until(/^HTTP\/1.1 [^2]|\r\n0\r\n(.+\r\n)*\r\n$/)).toMatch(/\r\n0\r\nX-Lockd-/i);
  raw.socket.destroy();
  expect(standby.isActive()).toBe(false);
});

test("a subscription passes through a standby, and ends with its client", async (context) => {
  const fleet = new Fleet(context);
  const owner = await fleet.start();
  const standby = await fleet.start({ ha });
  const consumers = (count: number) =>
    until(async () => (await owner.lockd.queues.stats({ queue: "q" })).waitingConsumers === count);
  const body = JSON.stringify({ queue: "q", owner: "w", page_size: 3, wait_seconds: 600 });
  const raw = new RawConnection(standby.url);
  raw.say(`POST /v1/queue/subscribe HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  for (const payload of ["first-payload", "second-payload"]) {
    await owner.lockd.queues.enqueue({ queue: "q" }, Buffer.from(payload));
    await raw.until(new RegExp(payload));
  }
  await consumers(1);
  raw.socket.destroy();
  await consumers(0);
});

test("a wait ends at the owner when its client leaves or stops sending", async (context) => {
  const fleet = new Fleet(context);
  const owner = await fleet.start();
  const standby = await fleet.start({ ha });
  await call(`${standby.url}/v1/acquire`, acquiring("k", { ttl_seconds: 1_800 }));
  const { body } = acquiring("k", { block_seconds: 600 });
  const waiters = (count: number) =>
    until(async () => (await owner.lockd.status({ key: "k" })).waiters === count);
  for (const leave of ["resetAndDestroy", "end"] as const) {
    const raw = new RawConnection(standby.url);
    raw.say(`POST /v1/acquire HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    await waiters(1);
    raw.socket[leave]();
    if (leave === "end") await raw.until(/^HTTP\/1.1 409/);
    await waiters(0);
  }
});

test("a request is forwarded once at most", async (context) => {
  const fleet = new Fleet(context);
  const [, standby] = [await fleet.start(), await fleet.start({ ha })];
  const again = { ...acquiring("k"), headers: { "x-lockd-forwarded": "1" } };
  expect(await call(`${standby.url}/v1/acquire`, again)).toMatchObject(passive);
});

test("an owner that dies gives node_passive only if nothing was changed", async (context) => {
  const { fleet, impostor, standby } = await behindImpostor(context, ({ socket }) =>
    socket.destroy(),
  );
  const acquire = () => call(`${standby.url}/v1/acquire`, acquiring("k"));
  await expect(acquire()).rejects.toMatchObject({ code: "UND_ERR_SOCKET" });
  const settings = `${standby.url}/v1/namespace`;
  await expect(call(settings, { body: "{}" })).rejects.toMatchObject({ code: "UND_ERR_SOCKET" });
  expect(await call(settings)).toMatchObject(passive);
  expect(await call(`${standby.url}/v1/query`, { body: "{}" })).toMatchObject(passive);
  impostor.close();
  expect(await acquire()).toMatchObject(passive);
  fleet.skip(leaseMs + 2_000);
  await until(async () => (await acquire()).status === 200);
});

test("a read that hangs at a replaced owner is refused, not run here", async (context) => {
  const arrived = Promise.withResolvers<IncomingMessage>();
  const { fleet, standby } = await behindImpostor(context, arrived.resolve);
  const query = call(`${standby.url}/v1/query`, { body: "{}" });
  const { socket } = await arrived.promise;
  fleet.skip(leaseMs + 2_000);
  await until(standby.isActive);
  socket.destroy();
  expect(await query).toMatchObject({ ...passive, headers: { "retry-after": "1" } });
});

test("the connection to the owner is reused", async (context) => {
  const sockets = new Set<unknown>();
  const { standby } = await behindImpostor(context, (request, response) => {
    sockets.add(request.socket);
    request.resume().once("end", () => response.end("{}"));
  });
  for (const key of ["a", "b", "c"]) await call(`${standby.url}/v1/acquire`, acquiring(key));
  expect(sockets.size).toBe(1);
});

test("the server of another store at the owner's address does nothing", async (context) => {
  const stranger = await new Fleet(context).start();
  const fleet = new Fleet(context);
  await fleet.start({ self: stranger.url });
  const standby = await fleet.start({ ha });
  expect(await call(`${standby.url}/v1/acquire`, acquiring("k"))).toMatchObject(passive);
  expect((await stranger.lockd.status({ key: "k" })).held).toBe(false);
});

async function secured(context: TestContext, given?: TestCa) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-ha-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const ca = given ?? (await TestCa.make());
  const server = await ca.server();
  const bundle = path.join(directory, "server.pem");
  const denylist = path.join(directory, "denied");
  writeFileSync(bundle, server.pem, { mode: 0o600 });
  writeFileSync(denylist, "");
  const fleet = new Fleet(context);
  const owner = await fleet.start({ bundle, "denylist-path": denylist });
  const standby = await fleet.start({ bundle, ha });
  const as = (holder: TestBundle, url: string, options: Parameters<typeof call>[1]) => {
    const agent = reachWith(url, holder);
    return call(`${url}/v1/acquire`, options).finally(() => agent.close());
  };
  return { ca, server, owner, standby, denylist, as };
}

test("the owner goes by the caller's rights and its own denylist", async (context) => {
  const { ca, owner, standby, denylist, as } = await secured(context);
  const user = await ca.client({ default: "rw" });
  const http2 = new Http2Client(standby.url, presenting(user));
  context.onTestFinished(() => http2.session.destroy());
  expect((await http2.ask("/v1/acquire", { key: "k", owner: "w" })).status).toBe(200);
  const foreign = await as(user, standby.url, acquiring("k", { namespace: "other" }));
  expect(foreign.json).toMatchObject({ error: "namespace_forbidden" });
  const stream = http2.send("/v1/x/events?namespace=default", "", { ":method": "GET" });
  await until(() => stream.text.includes("event: ready"));
  writeFileSync(denylist, `${user.serial}\n`);
  owner.certificates?.reload();
  await stream.closed;
  const revoked = await until(() => as(user, standby.url, acquiring("free")));
  expect(revoked).toMatchObject({
    status: 403,
    json: { detail: expect.stringContaining("revoked") },
  });
});

test("a caller's intermediate CAs are forwarded with it", async (context) => {
  const root = await authority("root");
  const middle = await authority("middle", root);
  const low = await authority("low", middle);
  const { standby } = await secured(context, TestCa.of(root));
  const user = await TestCa.of(low).client();
  const cert = [user, low, middle].map(({ certificate }) => certificate).join("");
  const http2 = new Http2Client(standby.url, {
    ...presenting(user),
    cert,
    ca: `${root.certificate}`,
  });
  context.onTestFinished(() => http2.session.destroy());
  expect((await http2.ask("/v1/acquire", { key: "k", owner: "w" })).status).toBe(200);
});

test("only servers may name a caller, and only a trusted one", async (context) => {
  const { ca, server, owner, standby, as } = await secured(context);
  const outsider = await ca.client({ other: "rw" });
  const admin = await ca.client({ ALL: "rw" });
  const naming = (named: TestBundle | string) => {
    const caller = typeof named === "string" ? named : named.certificate.raw.toString("base64");
    return { ...acquiring("k"), headers: { "x-lockd-caller": caller } };
  };
  const bothUsages = await ca.client({ default: "r" }, { usages: ["serverAuth", "clientAuth"] });
  const stranger = await (await TestCa.make()).client({ ALL: "rw" });
  for (const [holder, named, why] of [
    [outsider, admin, "cannot name a caller"],
    [bothUsages, admin, "cannot name a caller"],
    [server, stranger, "does not trust"],
    [server, "nonsense", "cannot be read"],
    [server, outsider, "no access"],
  ] as const) {
    const { status, json } = await as(holder, owner.url, naming(named));
    expect([status, json.detail]).toEqual([403, expect.stringContaining(why)]);
  }
  expect(await as(outsider, standby.url, naming(admin))).toMatchObject(passive);
  expect((await as(server, owner.url, naming(admin))).status).toBe(200);
});
