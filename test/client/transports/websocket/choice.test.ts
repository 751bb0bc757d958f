/** When the client takes the WebSocket, and how it gets on without it. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { LockdTimeoutError } from "../../../../src/api/errors.ts";
import type { WireUse } from "../../../../src/platform/client-ports.ts";
import { credentialsIn } from "../../../../src/security/client-credentials.ts";
import { TestCa } from "../../../support/certificates.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { startRealServer, tlsOptionsFor } from "../../../support/real-server.ts";
import { until } from "../../../support/until.ts";
import { failureOf, httpLockdAt } from "../http/http-fixture.ts";
import { Front } from "./front.ts";

const key = { key: "k" };
const taking = { key: "k", owner: "w", ttlSeconds: 600, blockSeconds: 0 };

/** The client's clock stands still, so no wait for the WebSocket runs out by itself. */
async function behindFront(wire: WireUse = "first") {
  const shut = Promise.withResolvers<undefined>();
  const gate = {
    isShut: false,
    admit: () => (gate.isShut ? shut.promise : undefined),
    poll: async () => undefined,
    isOwnershipLoss: () => false,
    status: () => expect.unreachable(),
  };
  const server = await startRealServer({ serverOptions: { gate } });
  const front = await Front.before(server.url);
  const clock = new ManualClock();
  const lockd = httpLockdAt(front.url, { wire, clock });
  onTestFinished(() => {
    shut.resolve(undefined);
    return server.stop();
  });
  return { engine: server.lockd, front, clock, lockd, gate };
}

describe("which way calls go", () => {
  test.each([
    ["announced", 1, 1],
    ["first", 0, 1],
    ["never", 4, 0],
  ] as const)("%s: of four calls %i go by HTTP", async (wire, byHttp, upgrades) => {
    const { front, lockd } = await behindFront(wire);
    for (let round = 0; round < 2; round += 1) await lockd.release(await lockd.acquire(taking));
    expect([front.paths.length, front.upgrades]).toEqual([byHttp, upgrades]);
  });

  test("a stream does not wait for an announcement", async () => {
    const { front, lockd, engine } = await behindFront("announced");
    const changes = await lockd.observation.changes({});
    await engine.acquire(taking);
    const keys: unknown[] = [];
    for await (const change of changes) if (keys.push(change.key) === 2) break;
    expect(keys).toEqual([undefined, "k"]);
    expect(front.paths).toEqual([]);
  });

  test.each([
    [65_536, []],
    [65_537, ["/v1/update", "/v1/get"]],
  ])("a state of %i bytes takes HTTP for %j", async (size, paths) => {
    const { front, lockd } = await behindFront();
    const lease = await lockd.acquire(taking);
    await lockd.update(lease, Buffer.from(`"${"x".repeat(size - 2)}"`));
    const state = await lockd.get(lease);
    if (!(state.body instanceof Uint8Array)) await state.body.close();
    expect([state.size, front.paths]).toEqual([size, paths]);
  });

  test("many bodies at once are spread over messages that the server takes", async () => {
    const { front, lockd } = await behindFront();
    const state = Buffer.from(`"${"€".repeat(21_000)}"`);
    const keys = Array.from({ length: 30 }, (_, n) => `k${n}`);
    const leases = await Promise.all(keys.map((key) => lockd.acquire({ ...taking, key })));
    const results = await Promise.all(leases.map((lease) => lockd.update(lease, state)));
    expect(new Set(results.map(({ bytes }) => bytes))).toEqual(new Set([state.length]));
    expect(front.paths).toEqual([]);
  });

  test("a renewal does not wait behind the bodies of other calls", async () => {
    const { front, lockd } = await behindFront();
    const lease = await lockd.acquire(taking);
    const body = Buffer.alloc(60_000, "x");
    // More than the system takes at once; without a queue's name, none of it is stored.
    const bulk = Array.from({ length: 300 }, () => failureOf(lockd.queues.enqueue({}, body)));
    await Promise.all([...bulk, lockd.keepAlive(lease)]);
    expect(front.paths).toEqual(["/v1/keepalive"]);
  });

  test("a value that no header can carry is refused over the WebSocket too", async () => {
    const { lockd } = await behindFront();
    await lockd.status(key);
    const error = await failureOf(lockd.get({ ...key, leaseId: "ü" }));
    expect(error).toMatchObject({ code: "invalid_option" });
  });
});

test.each([
  [{ ifVersion: Number.NaN }, "invalid_version"],
  [{ ifVersion: null }, "invalid_version"],
  [{ expectedBytes: Number.NaN }, "invalid_expected_bytes"],
  [{ key: null }, "missing_key"],
  [{ fencingToken: 9n }, "fencing_mismatch"],
])("an update with %o is refused with %s, as over HTTP", async (odd, code) => {
  const { lockd } = await behindFront();
  const request = { ...(await lockd.acquire(taking)), ...(odd as object) };
  expect(await failureOf(lockd.update(request, Buffer.from("1")))).toMatchObject({ code });
});

describe("a proxy in the way", () => {
  test("sees each message under a mask of its own, as RFC 6455 demands", async () => {
    const { front, lockd } = await behindFront();
    for (let call = 0; call < 3; call += 1) await lockd.status(key);
    // Messages below 126 bytes: opcode, length, four bytes of mask, payload.
    const masks = new Set<string>();
    for (let rest = Buffer.from(front.sentOverWebSocket, "latin1"); rest.length > 0;) {
      masks.add(rest.toString("hex", 2, 6));
      rest = rest.subarray(6 + (rest.readUInt8(1) & 0x7f));
    }
    expect([masks.size, front.sentOverWebSocket.includes('"status"')]).toEqual([3, false]);
  });

  test("the time spent on a WebSocket that is lost counts against the call's limit", async () => {
    const { front, lockd, clock, gate } = await behindFront();
    await lockd.status(key);
    gate.isShut = true;
    const reading = failureOf(lockd.status(key, { timeoutMs: 1_000 }));
    await clock.advance(600);
    front.cut();
    await until(() => front.connections.used === 2);
    await clock.advance(400);
    expect(await reading).toBeInstanceOf(LockdTimeoutError);
  });

  test("refuses the upgrade: HTTP, and another try after a while", async () => {
    const { front, lockd, clock } = await behindFront();
    front.upgrading = "refuses";
    await lockd.release(await lockd.acquire(taking));
    expect([front.paths.length, front.upgrades]).toEqual([2, 1]);
    front.upgrading = "passes";
    await clock.advance(30_000);
    await lockd.status(key);
    expect([front.paths.length, front.upgrades]).toEqual([2, 2]);
  });

  test("swallows the upgrade: only the first second is lost", async () => {
    const { front, lockd, clock } = await behindFront();
    front.upgrading = "swallows";
    const acquiring = lockd.acquire(taking);
    await until(() => front.upgrades === 1);
    await clock.advance(1_000);
    await lockd.release(await acquiring);
    expect([front.paths.length, front.upgrades]).toEqual([2, 1]);
  });

  test("cuts it: a read is made again, a change has an unknown outcome", async () => {
    const { front, lockd, engine } = await behindFront();
    const lease = await lockd.acquire(taking);
    front.mute();
    const reading = lockd.status(key);
    const adding = failureOf(lockd.mutate({ ...lease, mutations: ["/n++"] }));
    await until(async () => (await engine.status(key)).staged);
    front.cut();
    expect(await reading).toMatchObject({ held: true });
    expect(await adding).toMatchObject({ outcomeUnknown: true });
    expect(String((await lockd.get(lease)).body)).toBe('{"n":1}');
    expect(front.paths).toEqual(["/v1/x/status", "/v1/get"]);
  });

  test("cuts it: a stream fails rather than ends", async () => {
    const { front, lockd } = await behindFront();
    const changes = await lockd.observation.changes({});
    front.cut();
    expect(await failureOf(Array.fromAsync(changes))).toMatchObject({ code: "truncated" });
  });

  test("falls silent: the renewal after one that timed out goes by HTTP", async () => {
    const { front, lockd, clock } = await behindFront();
    const lease = await lockd.acquire(taking);
    front.mute();
    const first = failureOf(lockd.keepAlive(lease, { timeoutMs: 500 }));
    await clock.advance(500);
    expect(await first).toMatchObject({ outcomeUnknown: true });
    await lockd.keepAlive(lease);
    expect(front.paths).toEqual(["/v1/keepalive"]);
  });

  test("falls silent: a waiter moves to HTTP when its pings get no response", async () => {
    const { front, lockd, clock, engine } = await behindFront();
    const held = await engine.acquire(taking);
    const waiting = lockd.acquire(taking);
    await until(async () => (await engine.status(key)).waiters === 1);
    front.mute();
    await until(() => clock.advance(5_000).then(() => front.paths.length === 1));
    await until(async () => (await engine.status(key)).waiters === 1);
    await engine.release(held);
    expect(await waiting).toMatchObject(key);
  });
});

test("an abort ends the wait at the server, and the connection stays", async () => {
  const { front, lockd, engine } = await behindFront();
  await lockd.acquire(taking);
  const abort = new AbortController();
  const waiting = failureOf(lockd.acquire(taking, { signal: abort.signal }));
  await until(async () => (await lockd.status(key)).waiters === 1);
  abort.abort(new Error("enough"));
  expect(await waiting).toBe(abort.signal.reason);
  await until(async () => !(await engine.status(key)).waiters);
  await lockd.status(key);
  expect([front.paths, front.upgrades]).toEqual([[], 1]);
});

test("a lease that is on its way when its acquire is aborted is released", async () => {
  const { front, lockd, engine } = await behindFront();
  await lockd.status(key);
  const letThrough = front.hold();
  const abort = new AbortController();
  const acquiring = failureOf(lockd.acquire(taking, { signal: abort.signal }));
  await until(async () => (await engine.status(key)).held);
  abort.abort();
  await acquiring;
  letThrough();
  await until(async () => !(await engine.status(key)).held);
});

test.each(["first", "never"] as const)("wire %s: a watch that fails just ends", async (wire) => {
  const { lockd, engine } = await behindFront(wire);
  vi.spyOn(engine.queues, "watch").mockResolvedValue({
    [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new Error("the disk is gone")) }),
  });
  expect(await Array.fromAsync(await lockd.queues.watch({ queue: "q" }))).toEqual([]);
});

test("closing while the WebSocket opens leaves no connection without a byte", async () => {
  const { front, lockd } = await behindFront();
  const reading = lockd.status(key);
  await lockd.close();
  await reading;
  await until(() =>
    expect([front.upgrades, front.connections.used]).toEqual([1, front.connections.made]),
  );
});

test("responses that have arrived count, however soon the server closes after them", async () => {
  const server = await startRealServer({});
  const lockd = httpLockdAt(server.url, { wire: "first", clock: new ManualClock() });
  await lockd.acquire(taking);
  const waits = Array.from({ length: 200 }, () => lockd.acquire({ ...taking, blockSeconds: -2 }));
  const errors = Promise.all(waits.map(failureOf));
  await until(async () => (await server.lockd.status(key)).waiters === 200);
  await server.stop();
  const codes = (await errors).map((error) => (error as { code: string }).code);
  expect(new Set(codes)).toEqual(new Set(["shutdown_draining"]));
});

describe("an idle WebSocket", () => {
  test("is closed within a minute, and the next call opens another", async () => {
    const { front, lockd, clock } = await behindFront();
    await lockd.status(key);
    await clock.advance(30_000);
    await lockd.status(key);
    expect([front.upgrades, front.openWebSockets]).toEqual([1, 1]);
    await clock.advance(60_000);
    await until(() => front.openWebSockets === 0);
    await until(() => lockd.status(key).then(() => front.upgrades === 2));
  });

  test("lets a program end that has not closed its client; a waiting call does not", async () => {
    const { front, engine } = await behindFront();
    const held = await engine.acquire(taking);
    const library = new URL("../../../../dist/index.js", import.meta.url);
    // A WebSocket that kept the program alive would do so for as long as this clock stands still.
    const program = `
      const { connect } = await import("${library}");
      const clock = { wallMs: Date.now, monotonicMs: () => 0, schedule: () => ({ cancel() {} }) };
      const lockd = connect({ endpoints: "${front.url}", wire: "first", clock });
      console.log((await lockd.acquire({ key: "k", owner: "w", ttlMs: 600_000 })).fencingToken);`;
    const ended = promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
    onTestFinished(() => void ended.child.kill());
    await until(async () => (await engine.status(key)).waiters === 1);
    await engine.release(held);
    expect([(await ended).stdout, front.paths]).toEqual(["2\n", []]);
  });
});

test("closing lets a call finish", async () => {
  const { lockd } = await behindFront();
  const lease = await lockd.acquire(taking);
  const releasing = lockd.release(lease);
  await lockd.close();
  expect(await releasing).toMatchObject({ released: true });
});

describe("with mutual TLS", async () => {
  const ca = await TestCa.make();
  const [bundle, user] = await Promise.all([ca.server(), ca.client({ default: "rw", other: "r" })]);

  async function secure(streamsMax = 1024) {
    const server = await startRealServer({ tls: { server: bundle, streamsMax } });
    const credentials = credentialsIn(user.pem, "my.pem");
    const clock = new ManualClock();
    await clock.sleep(Date.now() - clock.wallMs());
    const lockd = httpLockdAt(server.url, { wire: "first", credentials, clock });
    onTestFinished(() => server.stop());
    return { server, lockd, http: httpLockdAt(server.url, { credentials }) };
  }

  test("rights and owners are those of the certificate, as over HTTP", async () => {
    const { lockd, http } = await secure();
    const { owner } = await http.acquire({ ...taking, key: "by-http" });
    const lease = await lockd.acquire({ ...taking, namespace: "other" });
    expect(lease.owner).toBe(owner);
    const refusals = [lockd, http].map((one) => failureOf(one.update(lease, Buffer.from("1"))));
    const [overWebSocket, plain] = (await Promise.all(refusals)) as Error[];
    expect(overWebSocket).toMatchObject({ code: "namespace_forbidden", message: plain?.message });
  });

  test("a handshake that has failed for the WebSocket is not repeated for HTTP", async () => {
    const { server } = await secure();
    const front = await Front.before(server.url);
    const distrusting = httpLockdAt(front.url.replace("http:", "https:"), { wire: "first" });
    expect(await failureOf(distrusting.status(key))).toMatchObject({ code: "tls_fatal" });
    expect(front.connections.made).toBe(1);
  });

  test("a revocation ends the open calls, and says why", async () => {
    const { server, lockd } = await secure();
    await lockd.acquire(taking);
    const waiting = failureOf(lockd.acquire(taking));
    await until(async () => (await server.lockd.status(key)).waiters === 1);
    server.server.useTls(tlsOptionsFor({ server: bundle, denied: [user.serial] }).material);
    expect(await waiting).toMatchObject({ code: "tls_fatal" });
  });

  test("waiters who fill the connection cannot keep a release out", async () => {
    const { server, lockd } = await secure(2);
    const lease = await lockd.acquire(taking);
    const cycle = async () => lockd.release(await lockd.acquire(taking));
    const cycles = [cycle(), cycle(), cycle()];
    await until(async () => (await server.lockd.status(key)).waiters === 3);
    await lockd.release(lease);
    expect(await Promise.all(cycles)).toHaveLength(3);
  });
});
