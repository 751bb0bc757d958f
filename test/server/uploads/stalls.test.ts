/** When a body counts as stalled, on a clock that the test moves. */
import { describe, expect, onTestFinished, test } from "vitest";
import type { Store } from "../../../src/ports/store.ts";
import { storeWith } from "../../../src/storage/decorators/store-with.ts";
import { nodeOptionsOf } from "../../support/fleet.ts";
import { everyRoute } from "../../support/routes.ts";
import { until } from "../../support/until.ts";
import { tlsFixture, user } from "../tls/tls-fixture.ts";
import { presenting } from "../tls-clients.ts";
import { type Headers, leaseHeaders, overHttp1, overHttp2 } from "./open-request.ts";

const minuteMs = 60_000;
const upload = "/v1/attachments?key=k&name=a";
const events = "/v1/x/events";
const announced = { "content-length": "100000" };

async function fixture(protocol: string, options: Parameters<typeof tlsFixture>[0] = {}) {
  const { bodyIdleTimeoutMs } = nodeOptionsOf({ store: "mem://" });
  const told = await tlsFixture({ serverOptions: { bodyIdleTimeoutMs }, ...options });
  const { clock, server, url } = told;
  const open = protocol === "HTTP/2" ? overHttp2(told.http2()) : overHttp1(url, presenting(user));
  const lease = leaseHeaders(await server.lockd.acquire({ key: "k", owner: "o", ttlSeconds: 900 }));
  const openCalls = (): number => server.server.suspects().length;
  return {
    ...told,
    lease,
    open,
    openCalls,
    async begin(headers: Headers, first: Uint8Array | string = "first") {
      const request = open(upload, { ...lease, ...headers });
      onTestFinished(request.reset);
      await request.write(first);
      await until(() => openCalls() === 1);
      await clock.advance(0);
      return request;
    },
  };
}

describe.each(["HTTP/1.1", "HTTP/2"])("over %s", (protocol) => {
  test.each([
    ["an announced length", announced, 1],
    ["an unknown length", {}, 5],
  ])("a body of %s may stand still for its default time", async (_, headers, minutes) => {
    const { begin, clock, openCalls, server } = await fixture(protocol);
    const request = await begin(headers);
    await clock.advance(minutes * minuteMs - 1);
    expect(openCalls()).toBe(1);
    await clock.advance(0.1 * minutes * minuteMs + 1);
    const detail = expect.stringContaining(`stood still for ${minutes * 60} s`);
    expect(await request.reply).toEqual({ status: 408, error: "request_timeout", detail });
    expect(await server.lockd.status({ key: "k" })).toMatchObject({ held: true, staged: false });
  });

  test("a body that trickles is cut", async () => {
    const { begin, clock, openCalls } = await fixture(protocol);
    const request = await begin(announced);
    for (let sent = 0; sent < 20; sent += 1) {
      expect(openCalls()).toBe(1);
      await request.write("x");
      await clock.advance(minuteMs / 2);
    }
    expect((await request.reply).detail).toContain("grew by less than 1024 bytes in 600 s");
  });

  test.each([
    ["a slow link", { "content-length": "4005" }, 50_000],
    ["a pipe with long pauses", {}, 4 * minuteMs],
  ])("%s may take any time", async (_, headers, pauseMs) => {
    const { begin, clock } = await fixture(protocol);
    const request = await begin(headers);
    for (let sent = 0; sent < 20; sent += 1) {
      await clock.advance(pauseMs);
      await request.write("x".repeat(200));
    }
    request.end();
    expect(await request.reply).toMatchObject({ status: 200, attachment: { size: 4005 } });
  });

  test.each([0, 1])(
    "a store that stands still after %i chunks is not blamed on the client",
    async (count) => {
      const going = Promise.withResolvers<void>();
      async function* held(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
        if (count === 0) await going.promise;
        for await (const chunk of source) {
          yield chunk;
          await going.promise;
        }
      }
      const around = (store: Store): Store =>
        storeWith(store, { putStream: (name, source) => store.putStream(name, held(source)) });
      const { begin, clock } = await fixture(protocol, { around });
      const size = 3_000_000;
      const request = await begin({ "content-length": String(size + 5) });
      const sending = request.write(Buffer.alloc(size));
      await clock.advance(12 * minuteMs);
      going.resolve();
      await sending.then(request.end);
      expect((await request.reply).status).toBe(200);
    },
  );

  test("0 turns the limit off", async () => {
    const { begin, clock } = await fixture(protocol, { serverOptions: { bodyIdleTimeoutMs: 0 } });
    const request = await begin({});
    await clock.advance(60 * minuteMs);
    request.end();
    expect((await request.reply).status).toBe(200);
  });

  test("every route cuts a stalled body, and says why unless it has responded before", async () => {
    const { open, lease, clock, openCalls } = await fixture(protocol);
    const headers = {
      ...lease,
      "content-length": "1000",
      "content-type": "multipart/related; boundary=b",
    };
    const operations = everyRoute
      .map(({ operation }) => operation)
      .filter(({ path }) => path !== events);
    const responses = new Map<string, number>();
    for (const path of new Set(operations.map((operation) => operation.path))) {
      const request = open(`${path}?key=k&name=a`, headers);
      void request.reply.then(({ status }) => responses.set(path, status));
      await request.write("{");
    }
    await until(async () => {
      await clock.advance(minuteMs);
      expect(operations.filter(({ path }) => !responses.has(path))).toEqual([]);
    });
    expect(openCalls()).toBe(0);
    for (const name of ["acquire", "update", "mutate", "metadata", "query", "queue/enqueue"]) {
      expect([name, responses.get(`/v1/${name}`)]).toEqual([name, 408]);
    }
    expect([...responses].filter(([, status]) => status === 0 || status === 500)).toEqual([]);
  });
});

test("an event stream goes on although its request was left open", async () => {
  const { http2, clock, server } = await fixture("HTTP/2");
  const stream = http2().begin(events);
  await until(() => stream.status === 200);
  await clock.advance(10 * minuteMs);
  await server.lockd.acquire({ key: "later", owner: "o" });
  await until(() => stream.text.includes("later") || stream.stream.closed);
  expect(stream.text).toContain("later");
});

test("a client that reads no response cannot keep its stalled upload, or finish it", async () => {
  const { http2, lease, clock, openCalls, server } = await fixture("HTTP/2");
  const client = http2();
  await new Promise((resolve) => client.session.settings({ initialWindowSize: 0 }, resolve));
  const finished = client.begin(upload, lease);
  const silent = client.begin(upload, lease);
  await until(() => openCalls() === 2);
  while (finished.status !== 408) await clock.advance(1_000);
  finished.stream.end("late");
  await until(() => clock.advance(minuteMs).then(() => silent.stream.closed));
  expect(openCalls()).toBe(0);
  expect((await server.lockd.status({ key: "k" })).staged).toBe(false);
});
