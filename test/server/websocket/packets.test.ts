/** The WebSocket protocol as any client sees it. */
import { readFileSync } from "node:fs";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ownerPath } from "../../../src/api/endpoints.ts";
import { failure } from "../../../src/api/errors.ts";
import type { ChangeEvent } from "../../../src/api/observation.ts";
import type { OwnershipGate } from "../../../src/server/gate.ts";
import { webSocketRoutes } from "../../../src/server/websocket/routes.ts";
import { startObservedServer } from "../../support/observed-server.ts";
import { RawWebSocket } from "../../support/raw-websocket.ts";
import { startRealServer } from "../../support/real-server.ts";
import { until } from "../../support/until.ts";

async function served(options: Parameters<typeof startRealServer>[0] = {}) {
  const server = await startRealServer(options);
  onTestFinished(() => server.stop());
  return { ...server, client: await RawWebSocket.open(server.url) };
}

const taking = (key: string) => ({ key, owner: "w", ttl_seconds: 600, block_seconds: 0 });

const leaseOf = ({ key, lease_id, txn_id, fencing_token }: Record<string, unknown>) => ({
  key,
  lease_id,
  txn_id,
  fencing_token,
});

describe("calls", () => {
  test("a lock cycle takes two packets, and the state comes back as it went in", async () => {
    const { client } = await served();
    const body = '{"n":12345678901234567890,"s":"é\\ud83e\\udd80"}';
    const lease = leaseOf(await client.call("acquire", taking("k")));
    const updated = await client.call("update", { ...lease, body, release: "commit" });
    expect(updated).toMatchObject({ new_version: 1, released: true, fencing_token: 1 });
    const again = await client.call("acquire", { ...taking("k"), return_state: true });
    expect(again).toMatchObject({ fencing_token: 2, state: { exists: true, version: 1, body } });
    expect(client.of(0)).toEqual([[{ calls_max: 1024, version: "1.2.3" }]]);
  });

  test("bytes that are not UTF-8 travel as base64", async () => {
    const { client } = await served();
    const lease = leaseOf(await client.call("acquire", taking("k")));
    const body = { base64: "/wD+" };
    await client.call("attachments.post", { ...lease, name: "a", body });
    const read = await client.call("attachment.get", { ...lease, name: "a" });
    expect(read).toMatchObject({ attachment: { name: "a", size: 3 }, body });
  });

  test("a call that waits holds up no other, and responds once it is granted", async () => {
    const { client } = await served();
    const lease = leaseOf(await client.call("acquire", taking("k")));
    client.send([1, "acquire", taking("k")], [2, "acquire", taking("other")]);
    await client.answer(2);
    expect(client.of(1)).toEqual([]);
    await client.call("release", lease);
    expect(await client.answer(1)).toMatchObject({ fencing_token: 2 });
  });

  test("calls of one message share their responses' message", async () => {
    const { client } = await served();
    client.send(...[1, 2, 3].map((id) => [id, "status", { key: "k" }]));
    await client.answer(3);
    expect(client.messages.at(-1)).toHaveLength(3);
  });

  test("a release counts although the connection breaks right behind it", async () => {
    const { client, lockd } = await served();
    client.send([1, "release", leaseOf(await client.call("acquire", taking("k")))]);
    client.socket.send(Buffer.from([0xff]), { binary: false });
    await until(async () => !(await lockd.status({ key: "k" })).held);
  });

  test.each(["cancels", "goes away"])("a waiter who %s leaves the wait queue", async (how) => {
    const { client, lockd } = await served();
    await lockd.acquire({ key: "k", owner: "holder", ttlSeconds: 600 });
    const waiters = async () => (await lockd.status({ key: "k" })).waiters ?? 0;
    client.send([1, "acquire", taking("k")]);
    await until(async () => (await waiters()) === 1);
    if (how === "cancels") client.send([1]);
    else client.socket.terminate();
    await until(async () => (await waiters()) === 0);
    if (how === "cancels") expect(await until(() => client.of(1)[0] ?? false)).toEqual([]);
  });

  test("a state that is too long for a packet is left to HTTP", async () => {
    const { client, lockd } = await served();
    const lease = await lockd.acquire({ key: "k", owner: "w", ttlSeconds: 600 });
    await lockd.update({ ...lease, release: "commit" }, Buffer.from(`"${"x".repeat(65_535)}"`));
    const refusal = await client.call("get", { key: "k", public: true });
    expect(refusal).toMatchObject({ error: "use_http", status: 421 });
  });

  test("the manual names every call", () => {
    const page = readFileSync(
      new URL("../../../docs/reference/websocket.md", import.meta.url),
      "utf8",
    );
    expect([...webSocketRoutes.keys()].filter((name) => !page.includes(`\`${name}\``))).toEqual([]);
  });
});

describe("mistakes", () => {
  test.each([
    [{ key: "k" }],
    [{ key: "k", owner: "w", ttl_seconds: "5" }],
    [{ key: "k", owner: "w", ttl: 5 }],
    [{ key: "k", owner: "w", namespace: "no such" }],
    [{ key: "held", owner: "w", block_seconds: -1 }],
  ])("an acquire with %j fails as over HTTP", async (args) => {
    const { client, url } = await served();
    await client.call("acquire", taking("held"));
    const response = await fetch(`${url}/v1/acquire`, {
      method: "POST",
      body: JSON.stringify(args),
    });
    const json = (await response.json()) as Record<string, string>;
    const { retry_after_seconds: _varies, detail, ...body } = json;
    expect(body.error).toBeDefined();
    const error = await client.call("acquire", args, { correlation_id: "mine" });
    expect(error).toMatchObject({ ...body, status: response.status, correlation_id: "mine" });
    // The seconds that a lease has left may tick between the two calls.
    const [framed, plain] = [error.detail, detail].map((text) => `${text}`.replace(/\d+ s\b/, ""));
    expect(framed).toBe(plain);
  });

  test.each([
    ["acquire", [], "invalid_body"],
    ["update", { key: "k", body: { base64: "not base64!!" } }, "invalid_body"],
    ["update", { key: "k", body: { n: 1 } }, "invalid_body"],
    ["queue.dequeue", { queue: "q", owner: "w", txn_bound: "true" }, "invalid_body"],
    ["tc.vote", {}, "use_http"],
  ])("%s with %j fails with %s, and the connection goes on", async (name, args, error) => {
    const { client } = await served();
    expect(await client.call(name, args)).toMatchObject({ error });
    expect(await client.call("status", { key: "k" })).toMatchObject({ held: false });
  });

  test("attributes that are kept as text must be an object too", async () => {
    const { client } = await served();
    client.socket.send('[[1,"queue.enqueue",{"queue":"q","attributes":[1.0]}]]');
    expect(await client.answer(1)).toMatchObject({ error: "invalid_body" });
  });

  test.each([
    "nonsense",
    "{}",
    "[1]",
    '[[0,"status",{}]]',
    '[[1.5,"status",{}]]',
    "[[1,{}]]",
    '[[1,"status",{},7]]',
    '[[1,"x.events",{}],[1,"x.events",{}]]',
  ])("the message %s closes its connection", async (message) => {
    const { client } = await served();
    client.socket.send(message);
    expect(await client.closed).toBe(1002);
  });

  test("so does a message above a mebibyte", async () => {
    const { client } = await served();
    client.socket.on("error", () => {});
    client.send([1, "update", { body: "x".repeat(1024 * 1024) }]);
    expect([1006, 1009]).toContain(await client.closed);
    expect(client.of(1)).toEqual([]);
  });
});

describe("streams", () => {
  test("items stay within the window, and a cancel ends them", async () => {
    const { client } = await served();
    client.send([1, "x.events", {}, { window: 3 }]);
    // The opening packet, and the event that begins every stream of changes.
    await until(() => client.of(1).length === 2);
    for (const key of ["a", "b", "c", "d", "e"]) await client.call("acquire", taking(key));
    const keys = () => client.of(1).map(([item]) => (item as { key?: string } | null)?.key);
    await until(() => keys().length >= 4);
    await client.call("status", { key: "a" });
    expect(keys()).toEqual([undefined, undefined, "a", "b"]);
    client.send([1, 1]);
    await until(() => keys().includes("c"));
    client.send([1]);
    await until(() => client.of(1).at(-1)?.length === 0);
    expect(keys()).toEqual([undefined, undefined, "a", "b", "c", undefined]);
  });

  test("stand still while their client does not read, whatever the window", async () => {
    const { client, lockd } = await served();
    // Far more than the buffers of the system and of the server hold.
    const count = 600;
    const id = "x".repeat(60_000);
    let made = 0;
    vi.spyOn(lockd.observation, "changes").mockResolvedValue({
      async *[Symbol.asyncIterator]() {
        for (; made < count; made += 1) yield { id, kind: "ready", atUnixMs: 0 } as ChangeEvent;
      },
      close: async () => {},
    });
    client.socket.pause();
    client.send([1, "x.events", {}, { window: 2 * count }]);
    await until(() => made > 0);
    expect(made).toBeLessThan(count);
    client.socket.resume();
    await until(() => client.of(1).at(-1)?.length === 0);
    expect(client.of(1)).toHaveLength(count + 2);
  });

  test("that wait for room end when the server leaves", async () => {
    const { client, server } = await served({ serverOptions: { shutdownTimeoutMs: 0 } });
    client.send([1, "x.events", {}, { window: 1 }]);
    await until(() => client.of(1).length === 2);
    await server.stop();
    expect([await client.closed, client.of(1).at(-1)]).toEqual([4000, []]);
  });
});

describe("the upgrade", () => {
  test("only a client that asks learns of the WebSocket protocol", async () => {
    const { url } = await served();
    const said = async (headers: Record<string, string>) =>
      (await fetch(`${url}/healthz`, { headers })).headers.get("x-lockd-wire");
    expect(await said({})).toBeNull();
    expect(await said({ "x-lockd-wire": "lockd.1" })).toBe("lockd.1");
  });

  test.each([
    [{ origin: "https://example.com" }, "lockd.1", 403],
    [{ origin: "http://rebound.example", headers: { host: "rebound.example" } }, "lockd.1", 403],
    [{}, "lockd.2", 421],
  ])("%j with %s is refused with %i", async (options, protocol, status) => {
    const { url } = await served();
    await expect(RawWebSocket.open(url, options, protocol)).rejects.toThrow(String(status));
  });

  test("a path that names another process is not upgraded", async () => {
    const { url } = await served({ serverOptions: { writer: "me" } });
    await RawWebSocket.open(url + ownerPath("me"));
    await expect(RawWebSocket.open(url + ownerPath("other"))).rejects.toThrow("404");
  });
});

describe("a server that leaves", () => {
  test("says that it drains, and closes in order once the lease is released", async () => {
    const { client, server } = await served({
      drainGraceMs: 600_000,
      serverOptions: { shutdownTimeoutMs: 0 },
    });
    const lease = leaseOf(await client.call("acquire", taking("k")));
    const stopped = server.stop();
    expect(await client.call("acquire", taking("new"))).toMatchObject({
      error: "shutdown_draining",
    });
    expect(client.of(0)).toContainEqual([{ draining: true }]);
    expect(await client.call("release", lease)).toEqual({ released: true });
    expect(await client.closed).toBe(4000);
    await stopped;
  });

  test("sends the calls to HTTP once it is passive, and finishes those it has begun", async () => {
    let isPassive = false;
    const elsewhere = async () => ({ refusal: failure("node_passive", "not mine") });
    const gate: OwnershipGate = {
      admit: () => (isPassive ? elsewhere() : undefined),
      poll: elsewhere,
      isOwnershipLoss: () => false,
      status: () => expect.unreachable(),
    };
    const { client, lockd } = await served({ serverOptions: { gate } });
    const lease = await lockd.acquire({ key: "k", owner: "holder", ttlSeconds: 600 });
    client.send([1, "acquire", taking("k")]);
    await until(async () => (await lockd.status({ key: "k" })).waiters === 1);
    isPassive = true;
    expect(await client.call("acquire", taking("new"))).toMatchObject({ error: "use_http" });
    expect(client.of(0)).toContainEqual([{ closing: true }]);
    await lockd.release(lease);
    expect(await client.answer(1)).toMatchObject({ fencing_token: 2 });
    expect(await client.closed).toBe(4000);
    expect((await lockd.status({ key: "new" })).held).toBe(false);
  });
});

test("metrics count a packet as they count a request", async () => {
  const server = await startObservedServer();
  onTestFinished(() => server.stop());
  const client = await RawWebSocket.open(server.url);
  await client.call("acquire", taking("k"));
  await client.call("acquire", { ...taking("k"), block_seconds: -1 });
  const page = await server.scrape();
  for (const status of [200, 409]) {
    const labels = `lockd_operation="acquire",lockd_http_status="${status}"`;
    expect(page).toContain(`lockd_http_requests_total{${labels}} 1`);
  }
  expect(page).toContain('lockd_http_errors_total{lockd_error_code="waiting"} 1');
});

test("a call that is sent to HTTP counts neither as a request nor as an error", async () => {
  const server = await startObservedServer();
  onTestFinished(() => server.stop());
  const client = await RawWebSocket.open(server.url);
  const lease = leaseOf(await client.call("acquire", taking("k")));
  await client.call("update", { ...lease, body: `"${"x".repeat(70_000)}"` });
  expect(await client.call("get", lease)).toMatchObject({ error: "use_http" });
  // What arrives of an upgrade behind a proxy that passes none on.
  expect((await fetch(`${server.url}/v1/wire`)).status).toBe(421);
  await client.call("acquire", { ...taking("k"), block_seconds: -1 });
  const page = await server.scrape();
  expect(page).toContain('lockd_error_code="waiting"');
  expect(page).not.toMatch(/"use_http"|"421"/);
});

test("open calls are suspects of an uncaught error, like HTTP requests", async () => {
  const { client, server, url, lockd } = await served();
  await client.call("acquire", taking("k"));
  client.send([1, "acquire", taking("k"), { correlation_id: "framed" }]);
  await until(async () => (await lockd.status({ key: "k" })).waiters === 1);
  const abort = new AbortController();
  const headers = { "x-correlation-id": "plain" };
  const body = JSON.stringify(taking("k"));
  fetch(`${url}/v1/acquire`, { method: "POST", headers, body, signal: abort.signal }).catch(
    () => {},
  );
  await until(async () => (await lockd.status({ key: "k" })).waiters === 2);
  expect(server.suspects()).toEqual(["frame acquire framed", "POST /v1/acquire plain"]);
  client.send([1]);
  abort.abort();
  await until(() => expect(server.suspects()).toEqual([]));
});
