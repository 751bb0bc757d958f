/** The client behind a proxy that times out, loses responses, and responds in lockd's place. */
import { gzipSync } from "node:zlib";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { ManualClock } from "../../../support/manual-clock.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { failed, ok, type Step } from "../../../support/scripted-server.ts";
import { until } from "../../../support/until.ts";
import { failureOf, httpLockdAt, lease, leaseResponse, serve } from "./http-fixture.ts";
import { MockProxy } from "./mock-proxy.ts";

const key = { key: "k" };
const taking = { ...key, owner: "w", ttlSeconds: 600 };
const queue = { queue: "q" };
const ask = { ...queue, owner: "w", visibilityTimeoutSeconds: 600 };

/** Skips the client's pauses; time passes only when a test says so. */
class HastyClock extends ManualClock {
  override schedule(delayMs: number, run: () => void) {
    if (delayMs >= 5_000) return super.schedule(delayMs, run);
    const soon = setImmediate(run);
    return { cancel: () => clearImmediate(soon) };
  }
}

async function behindProxy(failureRetries = 5) {
  const server = await startRealServer({});
  onTestFinished(() => server.stop());
  const proxy = await MockProxy.before(server.url);
  const clock = new HastyClock();
  const engine = server.lockd;
  const lockd = httpLockdAt(proxy.url, { clock, failureRetries, closeTimeoutMs: 5_000 });
  return {
    proxy,
    engine,
    lockd,
    clock,
    put: () => engine.queues.enqueue(queue, Buffer.from("m")),
    /** The proxy gives up on the open request after 10 s, and the next one arrives. */
    async outlast(how: "timeOut" | "cut", count: number) {
      await until(() => proxy.requests.length === count);
      await clock.advance(10_000);
      proxy[how]();
      await until(() => proxy.requests.length === count + 1);
    },
    waits: () => proxy.requests.map(({ body }) => JSON.parse(body).wait_seconds),
  };
}

describe.each(["timeOut", "cut"] as const)("%s: without a single retry", (how) => {
  test("an acquire waits on, and is the only waiter", async () => {
    const { engine, lockd, outlast } = await behindProxy(0);
    const held = await engine.acquire(taking);
    const waiting = lockd.acquire(taking);
    for (const count of [1, 2, 3]) await outlast(how, count);
    await until(async () => (await engine.status(key)).waiters === 1);
    await engine.release(held);
    expect(await waiting).toMatchObject({ fencingToken: 2 });
  });

  test("a dequeue waits for the rest of its time", async () => {
    const { lockd, outlast, waits, put, engine } = await behindProxy(0);
    const waiting = lockd.queues.dequeue({ ...ask, waitSeconds: 18 });
    await outlast(how, 1);
    expect(waits()).toEqual([18, 8]);
    await until(async () => (await engine.queues.stats(queue)).waitingConsumers === 1);
    await put();
    expect(await waiting).toMatchObject([{ attempts: 1 }]);
  });

  test("a wait whose time is over ends as one on an empty queue", async () => {
    const { lockd, outlast } = await behindProxy(0);
    const waiting = failureOf(lockd.queues.dequeue({ ...ask, waitSeconds: 10 }));
    await outlast(how, 1);
    expect(await waiting).toMatchObject({ code: "waiting" });
  });

  test("a dequeue in a transaction is not repeated, as a message may have joined it", async () => {
    const { lockd, proxy, clock, waits } = await behindProxy();
    const waiting = failureOf(lockd.queues.dequeue({ ...ask, txnId: "c5v9d0sl70b3m3q8ndgg" }));
    await until(() => proxy.requests.length === 1);
    await clock.advance(5_000);
    proxy[how]();
    expect(await waiting).toMatchObject({ outcomeUnknown: true });
    expect(waits()).toEqual([20]);
  });
});

test("after a 504, waits for messages are short enough for the server to end them", async () => {
  const clock = new HastyClock();
  const requestedSeconds: number[] = [];
  const server = await serve(({ body }) => {
    const seconds: number = JSON.parse(String(body)).wait_seconds;
    requestedSeconds.push(seconds);
    clock.work(Math.min(seconds, 10) * 1_000);
    return seconds < 10 ? failed(409, "waiting") : { kind: "answer", status: 504, body: "late" };
  });
  const waiting = httpLockdAt(server.url, { clock }).queues.dequeue({ ...ask, waitSeconds: 30 });
  expect(await failureOf(waiting)).toMatchObject({ code: "waiting" });
  expect(requestedSeconds).toEqual([20, 8, 8, 4]);
});

describe("a stream that is cut", () => {
  test("of messages goes on, also over a restart of the proxy", async () => {
    const { lockd, proxy, put } = await behindProxy();
    await put();
    const stream = await lockd.queues.subscribe({ ...ask, pageSize: 5 });
    const messages = stream[Symbol.asyncIterator]();
    await messages.next();
    proxy.downFor = 2;
    proxy.cut();
    const second = messages.next();
    await until(() => proxy.requests.length === 4);
    await put();
    expect((await second).value).toMatchObject({ attempts: 1 });
    await stream.close();
  });

  test("fails when the retries are used up", async () => {
    const { lockd, proxy } = await behindProxy(2);
    const events = (await lockd.queues.watch(queue))[Symbol.asyncIterator]();
    await events.next();
    proxy.downFor = Infinity;
    proxy.cut();
    expect(await failureOf(events.next())).toMatchObject({ code: "truncated" });
    expect(proxy.requests).toHaveLength(4);
  });

  test("ends without an error when it is closed while it waits again", async () => {
    const { lockd, proxy, put, engine } = await behindProxy();
    await put();
    const stream = await lockd.queues.subscribe(ask);
    const messages = stream[Symbol.asyncIterator]();
    await messages.next();
    proxy.cut();
    const second = messages.next();
    await until(() => proxy.requests.length === 2);
    await stream.close();
    expect((await second).done).toBe(true);
    await until(async () => (await engine.queues.stats(queue)).waitingConsumers === 0);
  });

  test("of a watch goes on, and repeats nothing", async () => {
    const { lockd, proxy, put, engine } = await behindProxy();
    const watch = vi.spyOn(engine.queues, "watch");
    const events = (await lockd.queues.watch(queue))[Symbol.asyncIterator]();
    await events.next();
    proxy.timeOut();
    const next = events.next();
    await until(() => watch.mock.settledResults[1]?.type === "fulfilled");
    await put();
    expect((await next).value).toMatchObject({ available: true });
  });
});

describe("a 502 for a change that was carried out", () => {
  test.each([-1, 0])("an acquire (block %i) gets that lease", async (blockSeconds) => {
    const { lockd, proxy } = await behindProxy();
    proxy.loses = { path: "/v1/acquire" };
    const granted = await lockd.acquire({ ...taking, blockSeconds });
    expect(granted).toMatchObject({ fencingToken: 1, replayed: true });
  });

  test("a lease that is found late is renewed", async () => {
    const { lockd, proxy, clock, engine } = await behindProxy();
    const late = Promise.withResolvers<void>();
    proxy.loses = { path: "/v1/acquire", after: late.promise };
    const acquiring = lockd.acquire(taking);
    await until(async () => (await engine.status(key)).held);
    await clock.advance(20_000);
    late.resolve();
    await acquiring;
    expect(proxy.requests.at(-1)?.path).toBe("/v1/keepalive");
  });

  test("an acquire whose wait ends meanwhile does not leave that lease behind", async () => {
    const { lockd, proxy, clock, engine } = await behindProxy();
    const late = Promise.withResolvers<void>();
    proxy.loses = { path: "/v1/acquire", after: late.promise };
    const acquiring = lockd.acquire({ ...taking, blockSeconds: 0.2, exact: true });
    await until(async () => (await engine.status(key)).held);
    await clock.advance(300);
    late.resolve();
    expect(await acquiring).toMatchObject({ fencingToken: 1, replayed: true });
  });

  test("a release is repeated; an increment is not, and its error says so", async () => {
    const { lockd, proxy, engine } = await behindProxy();
    const held = await engine.acquire(taking);
    proxy.loses = { path: "/v1/mutate" };
    expect(await failureOf(lockd.mutate({ ...held, mutations: ["/n++"] }))).toMatchObject({
      code: "http_502",
      outcomeUnknown: true,
      message: expect.stringContaining("may have been carried out"),
    });
    proxy.loses = { path: "/v1/release" };
    expect(await lockd.release(held)).toMatchObject({ released: true });
    expect(String((await lockd.get({ ...key, public: true })).body)).toBe('{"n":1}');
  });

  test("an enqueue from a short stream gives one message, which is no duplicate", async () => {
    const { lockd, proxy, engine } = await behindProxy();
    proxy.loses = { path: "/v1/queue/enqueue" };
    const piped = (async function* () {
      yield Buffer.from("m");
    })();
    const call = { repeatKey: "mine", signal: undefined };
    expect((await lockd.queues.enqueue(queue, piped, call)).duplicate).toBe(false);
    expect((await engine.queues.list(queue)).queues).toMatchObject([{ ready: 1 }]);
  });

  test("of several endpoints, the next one gets what can be sent only once", async () => {
    const [dead, alive] = await Promise.all([serve([]), serve([ok({ new_version: 1 })])]);
    dead.readiness = { kind: "answer", status: 502, body: "Bad Gateway" };
    await failureOf(httpLockdAt([dead.url, alive.url]).mutate({ ...lease, mutations: ["/n++"] }));
    expect([dead.requests.length, alive.requests.length]).toEqual([0, 1]);
  });
});

test("a page of documents brings its cursor, and is an error without its last line", async () => {
  const { lockd, proxy, engine } = await behindProxy();
  for (const key of ["a", "b", "c"]) {
    const held = await engine.acquire({ ...taking, key });
    await engine.update({ ...held, release: "commit" }, Buffer.from("{}"));
  }
  const page = await lockd.queries.documents({ limit: 2, engine: "scan" });
  expect(await Array.fromAsync(page)).toHaveLength(2);
  expect([page.end?.cursor, proxy.requests.length]).toEqual([expect.any(String), 1]);
  proxy.linesMax = 2;
  const short = await lockd.queries.documents({ engine: "scan" });
  expect(await failureOf(Array.fromAsync(short))).toMatchObject({ code: "truncated" });
});

const html = { "content-type": "text/html; charset=utf-8", server: "nginx" };
const answer = (status: number, body: unknown, more = {}): Step => ({
  kind: "answer",
  status,
  body,
  headers: { ...html, ...more },
});

test.each([
  [answer(413, "<html>\n<title>413 Too Large</title>"), /\(nginx\).* 413 "Too Large".*body_size/],
  [answer(401, "<h1>Who\nare you?</h1>"), /401 "Who are you\?"; it wants a login/],
  [answer(301, "", { location: "https://a.test/v1?t=secret" }), /to https:\/\/a\.test\/v1, and/],
  [answer(504, { error: "Gateway Timeout" }), /http_504: a proxy.*nginx: .*Traefik: /],
  [answer(502, gzipSync("down"), { "content-encoding": "gzip" }), /with 502; it cannot reach/],
  [answer(200, "<title>Sign in</title>"), /a proxy .* a web page.*login/],
  [ok(gzipSync("{}"), { "content-encoding": "gzip" }), /a proxy has compressed .* gzip/],
])("what a proxy sends is named in one line, and is not content: %#", async (step, words) => {
  const lockd = httpLockdAt((await serve(() => step)).url, { failureRetries: 0 });
  const calls = [
    lockd.get(key),
    lockd.attachments.retrieve({ ...key, name: "a" }),
    lockd.backups.save({}),
    lockd.queries.documents({}),
    lockd.observation.changes({}),
    lockd.queues.watch(queue),
  ];
  for (const error of await Promise.all(calls.map(failureOf))) {
    expect(String(error)).toMatch(words);
    expect(String(error)).not.toContain("\n");
  }
});

test.each(["undici", "node"] as const)("%s goes past HTTP_PROXY", async (httpLibrary) => {
  const [server, proxy] = await Promise.all([serve([ok(leaseResponse)]), serve([])]);
  for (const name of ["HTTP_PROXY", "http_proxy"]) vi.stubEnv(name, proxy.url);
  vi.stubEnv("NODE_USE_ENV_PROXY", "1");
  onTestFinished(() => void vi.unstubAllEnvs());
  await httpLockdAt(server.url, { httpLibrary }).acquire(taking);
  expect([server.requests.length, proxy.requests.length]).toEqual([1, 0]);
});

test("an enqueue is not repeated once the server may have forgotten it", async () => {
  const { proxy, clock } = await behindProxy();
  // The response is lost, and the server is then away for a minute at a time.
  const commandRetries = { isAsked: true, onRetry: () => clock.work(60_000) };
  const lockd = httpLockdAt(proxy.url, { clock, failureRetries: 100, commandRetries });
  const after = Promise.withResolvers<void>();
  proxy.loses = { path: "/v1/queue/enqueue", after: after.promise };
  const sending = failureOf(lockd.queues.enqueue(queue, Buffer.from("m")));
  await until(() => proxy.requests.length === 1);
  proxy.downFor = 3;
  after.resolve();
  expect(await sending).toMatchObject({ outcomeUnknown: true });
  // The retries end while the server is still away, so none of them reaches it.
  expect(proxy.requests).toHaveLength(3);
});
