/** What is particular to HTTP/2: resets, many requests on one connection, flow control, GOAWAY. */
import { once } from "node:events";
import { constants } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import type { Store } from "../../../src/ports/store.ts";
import { storeWith } from "../../../src/storage/decorators/store-with.ts";
import { standsStill, until } from "../../support/until.ts";
import { tlsFixture, user } from "../tls/tls-fixture.ts";
import { type Http2Call, type Http2Client, presenting } from "../tls-clients.ts";

const { NGHTTP2_INTERNAL_ERROR, NGHTTP2_NO_ERROR } = constants;

const long = Buffer.alloc(3 * 1024 * 1024, "long ");
const upload = "/v1/attachments?key=k&name=a";
const download = "/v1/attachment?key=k&name=a";
const waiting = { key: "k", owner: "waiter", block_seconds: 600 };

/** Takes the key `k`; returns the headers that calls under its lease need. */
async function hold(client: Http2Client) {
  const { json } = await client.ask("/v1/acquire", { key: "k", owner: "w", ttl_seconds: 1_800 });
  return {
    "x-lease-id": String(json.lease_id),
    "x-txn-id": String(json.txn_id),
    "x-fencing-token": String(json.fencing_token),
  };
}

function release(client: Http2Client, lease: Awaited<ReturnType<typeof hold>>) {
  const body = { key: "k", lease_id: lease["x-lease-id"], txn_id: lease["x-txn-id"] };
  return client.ask("/v1/release", body, lease);
}

function untilWaiters(client: Http2Client, count: number) {
  return until(async () =>
    expect((await client.ask("/v1/x/status?key=k")).json.waiters).toBe(count),
  );
}

function cancel({ stream }: Http2Call): void {
  stream.destroy(new Error("given up"));
}

/** Node's own client sends nothing of a request that is reset at once, so these are raw frames. */
function acquireAndReset(): Buffer {
  const frame = (type: number, flags: number, streamId: number, payload: Buffer): Buffer =>
    Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, streamId, ...payload);
  // In HPACK: POST, https, the path, the authority, and a content length of 20.
  const fields = Buffer.from("\x83\x87\x04\x0b/v1/acquire\x01\x01h\x0f\x0d\x0220", "latin1");
  const settings = frame(4, 0, 0, Buffer.of());
  const headers = frame(1, constants.NGHTTP2_FLAG_END_HEADERS, 1, fields);
  const reset = frame(3, 0, 1, Buffer.of(0, 0, 0, NGHTTP2_INTERNAL_ERROR));
  return Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), settings, headers, reset]);
}

describe("a client that leaves", () => {
  test("by a reset ends its own wait only", async () => {
    const client = (await tlsFixture()).http2();
    const lease = await hold(client);
    const first = client.send("/v1/acquire", waiting);
    await untilWaiters(client, 1);
    const second = client.send("/v1/acquire", waiting);
    await untilWaiters(client, 2);
    cancel(first);
    await untilWaiters(client, 1);
    await release(client, lease);
    expect((await second.closed).json.fencing_token).toBe(2);
  });

  test("by closing the connection ends all its waits and streams", async () => {
    const fixture = await tlsFixture();
    const staying = fixture.http2();
    const leaving = fixture.http2();
    await hold(staying);
    leaving.send("/v1/acquire", waiting);
    await once(leaving.send("/v1/x/events").stream, "response");
    await untilWaiters(staying, 1);
    leaving.socket.end();
    await until(() => expect(fixture.server.server.suspects()).toEqual([]));
    await untilWaiters(staying, 0);
  });

  test.each([
    ["a reset", cancel],
    ["a reset that names no error", ({ stream }: Http2Call) => void stream.destroy()],
    ["the end of the connection", ({ stream }: Http2Call) => stream.session?.destroy()],
  ])("by %s in mid-upload stores nothing", async (_, leave) => {
    const fixture = await tlsFixture();
    const client = fixture.http2();
    const lease = await hold(client);
    const half = fixture.http2().begin(upload, lease);
    await new Promise((resolve) => half.stream.write(long, resolve));
    leave(half);
    await fixture.logged({ event: "http.request.abandoned" });
    const found = await client.ask(download, "", { ...lease, ":method": "GET" });
    expect(found.status).toBe(404);
  });

  test("by a reset right behind its headers leaves no request open", async () => {
    const fixture = await tlsFixture();
    const raw = fixture.http1({ ...presenting(user), ALPNProtocols: ["h2"] });
    raw.socket.write(acquireAndReset());
    await fixture.logged({ event: "http.request.abandoned" });
    await until(() => expect(fixture.server.server.suspects()).toEqual([]));
  });

  test("may do so thousands of times on one connection", async () => {
    const client = (await tlsFixture()).http2();
    for (let round = 0; round < 5; round += 1) {
      const calls = Array.from({ length: 300 }, () => client.begin("/v1/acquire"));
      await client.ask("/healthz");
      for (const call of calls) cancel(call);
    }
    expect((await client.ask("/healthz")).status).toBe(200);
    expect(client.session.closed).toBe(false);
  });
});

describe("bodies", () => {
  test("one without a length comes back whole, also after 100 Continue", async () => {
    const client = (await tlsFixture()).http2();
    const lease = await hold(client);
    const call = client.begin(upload, { ...lease, expect: "100-continue" });
    await once(call.stream, "continue");
    call.stream.end(long);
    expect((await call.closed).status).toBe(200);
    const back = await client.ask(download, "", { ...lease, ":method": "GET" });
    expect(back.text === long.toString()).toBe(true);
  });

  test("a refused one gets its response, and is read to its end", async () => {
    const client = (await tlsFixture()).http2();
    const call = await client.ask(upload, long);
    expect([call.status, call.stream.rstCode]).toEqual([400, NGHTTP2_NO_ERROR]);
  });

  test("one that stalls is ended; its neighbours and a wait go on", async () => {
    const { http2, clock } = await tlsFixture({ bodyIdleTimeoutMs: 500 });
    const client = http2();
    const lease = await hold(client);
    const wait = client.send("/v1/acquire", waiting);
    await untilWaiters(client, 1);
    const stalled = client.begin(upload, lease);
    stalled.stream.write("half");
    await until(() => clock.advance(500).then(() => stalled.stream.closed));
    expect([stalled.status, stalled.json.error]).toEqual([408, "request_timeout"]);
    await release(client, lease);
    expect((await wait.closed).status).toBe(200);
  });

  test("a response that fails half-way is reset, not ended", async () => {
    async function* failing(): AsyncGenerator<Uint8Array> {
      yield long.subarray(0, 200_000);
      // With nothing left to send, an orderly close would end the body.
      await sleep(20);
      throw new Error("the disk is gone");
    }
    const body = { [Symbol.asyncIterator]: failing, close: async () => {} };
    const around = (inner: Store): Store =>
      storeWith(inner, {
        async snapshot() {
          const real = await inner.snapshot();
          return {
            scan: (prefix, options) => real.scan(prefix, options),
            getStream: async () => ({ size: long.length, body }),
            close: () => real.close(),
          };
        },
      });
    const client = (await tlsFixture({ around })).http2();
    const lease = await hold(client);
    await client.ask(upload, long, lease);
    await release(client, lease);
    // A backup has no announced length, by which the client could tell.
    const backup = await client.ask("/v1/x/backup", "", { ":method": "GET" });
    expect([backup.status, backup.stream.rstCode]).toEqual([200, NGHTTP2_INTERNAL_ERROR]);
    expect((await client.ask("/healthz")).status).toBe(200);
  });

  test("readers that stand still hold up nobody else", async () => {
    const fixture = await tlsFixture();
    const client = fixture.http2();
    client.session.once("connect", () => client.session.setLocalWindowSize(2 ** 30));
    const lease = await hold(client);
    await client.ask(upload, long.subarray(0, 1024 * 1024), lease);
    const readers = Array.from({ length: 300 }, () => {
      const { stream } = client.send(download, "", { ...lease, ":method": "GET" });
      return once(stream.pause(), "response");
    });
    await Promise.all(readers);
    expect(await standsStill(() => fixture.server.server.suspects().length)).toBeGreaterThan(0);
    expect((await client.ask("/healthz")).status).toBe(200);
  });
});

describe("headers", () => {
  test("64 KiB of them are accepted, and space around a value is dropped", async () => {
    const client = (await tlsFixture()).http2();
    const many = Array.from({ length: 1_000 }, (_, at) => [`x-${at}`, "v".repeat(64)]);
    const headers = { ...Object.fromEntries(many), "x-correlation-id": " mine " };
    const call = await client.ask("/healthz", "", headers);
    expect([call.status, call.headers["x-correlation-id"]]).toEqual([200, "mine"]);
  });

  test.each([
    [{ expect: "a-miracle" }, 417, "expectation_failed"],
    [{ origin: "https://elsewhere.example", ":method": "OPTIONS" }, 403, "origin_forbidden"],
    [{ ":method": "CONNECT", ":authority": "x", ":path": undefined }, 405, "method_not_allowed"],
  ])("%j is refused as over HTTP/1.1", async (headers, status, error) => {
    const call = await (await tlsFixture()).http2().ask("/v1/acquire", "", headers);
    expect([call.status, call.json.error]).toEqual([status, error]);
    expect(Object.keys(call.headers).filter((name) => /^access-control/.test(name))).toEqual([]);
  });

  test("the authority counts as the host", async () => {
    const fixture = await tlsFixture();
    expect((await fixture.http2().ask("/healthz", "", { origin: fixture.url })).status).toBe(200);
  });

  test.each(["/healthz", "/v1/x/overview", "/v1/x/backup", "/v1/x/events", "/nothing"])(
    "HEAD %s has no body and leaves nothing open",
    async (path) => {
      const fixture = await tlsFixture();
      const call = await fixture.http2().ask(path, "", { ":method": "HEAD" });
      expect([call.status < 500, call.text]).toEqual([true, ""]);
      await until(() => expect(fixture.server.server.suspects()).toEqual([]));
      expect(fixture.lines.filter(({ level }) => level === "error")).toEqual([]);
    },
  );
});

describe("a connection", () => {
  test("learns how many requests it may have at once", async () => {
    const { session } = (await tlsFixture({ streamsMax: 7 })).http2();
    expect((await once(session, "remoteSettings"))[0].maxConcurrentStreams).toBe(7);
  });

  test("is closed after eleven idle minutes, but not during a wait", async () => {
    const fixture = await tlsFixture();
    const idle = fixture.http2();
    const busy = fixture.http2();
    await hold(idle);
    busy.send("/v1/acquire", waiting);
    await untilWaiters(idle, 1);
    await fixture.clock.advance(10 * 60_000);
    expect((await idle.ask("/healthz")).status).toBe(200);
    await until(async () => {
      await fixture.clock.advance(60_000);
      return idle.session.closed;
    });
    await untilWaiters(busy, 1);
    expect(busy.session.closed).toBe(false);
  });

  test("is served while leases drain, then gets GOAWAY and finishes its requests", async () => {
    const fixture = await tlsFixture({ drainGraceMs: 60_000 });
    const client = fixture.http2();
    const lease = await hold(client);
    const open = client.begin("/v1/queue/stats");
    await client.ask("/healthz");
    const stopped = fixture.server.server.stop();
    expect((await release(client, lease)).headers["shutdown-imminent"]).toBe("true");
    await Promise.all([once(client.session, "goaway"), fixture.clock.advance(250)]);
    open.stream.end('{"queue":"q"}');
    expect((await open.closed).status).toBe(200);
    await stopped;
    expect(fixture.lines.map(({ event }) => event)).not.toContain(
      "shutdown.http.timeout_force_close",
    );
  });
});
