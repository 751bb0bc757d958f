/** The engine's pools learn the certificate and the reader of a call over every transport. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { Fleet } from "../../support/fleet.ts";
import { RawWebSocket } from "../../support/raw-websocket.ts";
import { until } from "../../support/until.ts";
import { RawConnection } from "../raw-http.ts";
import { ca, serverBundle, tlsFixture, user } from "../tls/tls-fixture.ts";
import { Http2Client, presenting } from "../tls-clients.ts";

const other = await ca.client({ ALL: "rw" });
const newcomer = { caller: { identity: "newcomer", require: () => {} } };
const idle = { queue: "idle", owner: "w", wait_seconds: 0 };

/** Each starts a waiting dequeue, and resolves with the text of its refusal if there is one. */
const dequeues = {
  async "HTTP/1.1"(url: string, bundle = user): Promise<string> {
    const raw = new RawConnection(url, presenting(bundle));
    onTestFinished(() => void raw.socket.destroy());
    const body = JSON.stringify(idle);
    raw.say(`POST /v1/queue/dequeue HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    return await raw.until(/\}/).catch(() => "");
  },
  async "HTTP/2"(url: string, bundle = user): Promise<string> {
    const client = new Http2Client(url, presenting(bundle));
    onTestFinished(() => client.session.destroy());
    return (await client.ask("/v1/queue/dequeue", idle)).text;
  },
  async WebSocket(url: string, bundle = user): Promise<string> {
    const wire = await RawWebSocket.open(url, presenting(bundle) as object);
    wire.send([1, "queue.dequeue", idle]);
    const refused = new Promise<string>((resolve) => {
      wire.socket.on("message", (data) => /"error"/.test(String(data)) && resolve(String(data)));
    });
    return await refused;
  },
};

test("a certificate has one share over all transports and a standby", async (context) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-pools-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const bundle = path.join(directory, "server.pem");
  writeFileSync(bundle, serverBundle.pem, { mode: 0o600 });
  const fleet = new Fleet(context);
  const owner = await fleet.start({ bundle, "queue-max-consumers": "6" });
  const standby = await fleet.start({ bundle, ha: "concurrent" });
  const ways = [
    ...Object.values(dequeues).map((dequeue) => () => dequeue(owner.url)),
    () => dequeues["HTTP/2"](standby.url),
  ];
  const waiting = (count: number) =>
    until(async () => (await owner.lockd.queues.stats(idle)).totalConsumers === count);
  for (const way of ways) void way();
  await waiting(4);
  for (const way of ways) expect(await way()).toMatch(/queue_busy.*has 4 waiting consumers/);
  void dequeues["HTTP/2"](standby.url, other);
  await waiting(5);
});

/** Repeats `call` until it gets a permit, and lets half a minute pass before each attempt. */
function afterStall<Result>(call: () => Promise<Result>): Promise<unknown> {
  const now = performance.now.bind(performance);
  let aheadMs = 0;
  return until(async () => {
    aheadMs += 30_000;
    const spy = vi.spyOn(performance, "now").mockImplementation(() => now() + aheadMs);
    return await call().finally(() => spy.mockRestore());
  });
}

/** A server with a document that no socket buffer holds, and room for one more query. */
async function withOneQueryLeft() {
  const fixture = await tlsFixture();
  const { lockd } = fixture.server;
  const lease = await lockd.acquire({ key: "k", owner: "w" });
  await lockd.update(lease, Buffer.from(JSON.stringify({ text: "x".repeat(24_000_000) })));
  await lockd.release(lease);
  for (let count = 1; count < 256; count += 1) await lockd.queries.documents({});
  return { ...fixture, query: () => lockd.queries.keys({}, newcomer) };
}

const documents = "/v1/query?return=documents";

test("an unread query over HTTP/1.1 is cut for another, and does not look complete", async () => {
  const { http1, query } = await withOneQueryLeft();
  const raw = http1();
  const closed = new Promise((resolve) => raw.socket.once("close", resolve));
  const begun = new Promise((resolve) =>
    raw.socket.once("data", () => resolve(raw.socket.pause())),
  );
  raw.say(`POST ${documents} HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}`);
  await begun;
  await expect(query()).rejects.toMatchObject({ code: "throttled" });
  await afterStall(query);
  raw.socket.resume();
  await closed;
  expect(raw.received.slice(-10)).not.toContain("\r\n0\r\n");
});

test("an unread query over HTTP/2 is cut for another", async () => {
  const { http2, query } = await withOneQueryLeft();
  const call = http2().send(documents, {});
  call.stream.pause();
  await until(() => call.status === 200);
  await expect(query()).rejects.toMatchObject({ code: "throttled" });
  await afterStall(query);
  call.stream.resume();
  expect((await call.closed).stream.rstCode).not.toBe(0);
});

test("over WebSocket a stream without room is cut for another, but not an idle one", async () => {
  const { url, server } = await tlsFixture();
  const watch = () => server.lockd.observation.changes({}, newcomer);
  const wire = await RawWebSocket.open(url, presenting(other) as object);
  const second = await RawWebSocket.open(url, presenting(user) as object);
  wire.send([1, "x.events", {}]);
  await until(() => wire.of(1).length === 2);
  second.send([1, "x.events", {}, { window: 1 }]);
  await until(() => second.of(1).length === 2);
  for (let count = 2; count < 2_000; count += 1) await server.lockd.observation.changes({});
  await expect(watch()).rejects.toMatchObject({ code: "overloaded" });
  await afterStall(watch);
  const [, error] = await until(() => second.of(1)[2] ?? false);
  expect(error).toMatchObject({ error: "overloaded", detail: expect.stringContaining("not read") });
  expect(wire.of(1)).toHaveLength(2);
});
