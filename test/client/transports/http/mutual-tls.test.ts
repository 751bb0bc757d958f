/** Both HTTP libraries with a bundle: whom they trust, and what a refusal costs. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import tls from "node:tls";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";
import type { HttpLockdOptions } from "../../../../src/client/transports/http/http-options.ts";
import { credentialsIn } from "../../../../src/security/client-credentials.ts";
import { TodaysClock } from "../../../server/tls/tls-fixture.ts";
import { bareLeaf, type TestBundle, TestCa } from "../../../support/certificates.ts";
import { startRealServer } from "../../../support/real-server.ts";
import { until } from "../../../support/until.ts";
import { failureOf, httpLockdAt, serve } from "./http-fixture.ts";
import { stallingLine, tlsFront } from "./tls-front.ts";

const [ca, otherCa] = await Promise.all([TestCa.make(), TestCa.make("other")]);
const [server, user] = await Promise.all([ca.server({ hosts: ["elsewhere"] }), ca.client()]);
const backend = await startRealServer({});
afterAll(() => backend.stop());

const dayMs = 24 * 3_600_000;
const key = { key: "k" };
let keys = 0;
const waiting = () => ({ key: `k${keys++}`, owner: "w", ttlSeconds: 600, blockSeconds: 0 });
const refused = (text: string) => ({
  code: "tls_fatal",
  fatal: true,
  message: expect.stringContaining(text),
});

describe.each(["undici", "node"] as const)("with %s", (httpLibrary) => {
  const client = (url: string, bundle: TestBundle = user, more: HttpLockdOptions = {}) =>
    httpLockdAt(url, { httpLibrary, credentials: credentialsIn(bundle.pem, "my.pem"), ...more });

  test.each(["TLSv1.2", "TLSv1.3"] as const)(
    "%s: a server of the CA is accepted under any name, and its connection is kept",
    async (maxVersion) => {
      const front = await tlsFront(server, backend.url, { maxVersion });
      const lockd = client(front.url);
      await lockd.release(await lockd.acquire(waiting()));
      await until(async () => {
        const before = front.seen.connections;
        await lockd.status(key);
        return front.seen.connections === before;
      });
      expect(front.seen.failed).toBe(0);
    },
  );

  test("a further connection resumes the session of the first", async () => {
    // undici refers to its sessions weakly, so a garbage collection would take them.
    const sessions: Buffer[] = [];
    const { connect } = tls;
    const keeping = vi
      .spyOn(tls, "connect")
      .mockImplementation((...given) => connect(...given).on("session", (s) => sessions.push(s)));
    onTestFinished(() => keeping.mockRestore());
    const front = await tlsFront(server, backend.url);
    const lockd = client(front.url);
    await lockd.status(key);
    await Promise.all(Array.from({ length: 5 }, () => lockd.status(key)));
    expect(front.seen.resumed).toBe(front.seen.connections - 1);
    expect(front.seen.resumed).toBeGreaterThan(0);
  });

  test("connections of calls that were given up hold up no later call", async () => {
    const line = await stallingLine((await tlsFront(server, backend.url)).url);
    const lockd = client(line.url);
    const stop = new AbortController();
    // Other calls would share the connection that asks for the server's version.
    const calls = [1, 2, 3].map(() => failureOf(lockd.ready({ signal: stop.signal })));
    await until(() => line.stalled.length === 3);
    stop.abort();
    await Promise.all(calls);
    line.isStalled = false;
    expect(await lockd.status(key)).toMatchObject({ held: false });
  });

  test("closing the client ends a handshake that gets no response", async () => {
    const line = await stallingLine(backend.url);
    const connect = vi.spyOn(tls, "connect");
    onTestFinished(() => connect.mockRestore());
    const lockd = client(line.url);
    const call = failureOf(lockd.status(key));
    await until(() => line.stalled.length === 1);
    await Promise.all([call, lockd.close()]);
    expect(connect.mock.results.map(({ value }) => value.destroyed)).toEqual([true]);
  });

  test("a server of another CA costs one connection, even with checks turned off", async () => {
    vi.stubEnv("NODE_TLS_REJECT_UNAUTHORIZED", "0");
    const warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    onTestFinished(() => void [vi.unstubAllEnvs(), warnings.mockRestore()]);
    const front = await tlsFront(await otherCa.server(), backend.url);
    const healthy = await tlsFront(server, backend.url);
    const lockd = client(`${front.url},${healthy.url}`);
    const error = await failureOf(lockd.acquire(waiting()));
    expect(error).toMatchObject(refused("not from the CA in my.pem"));
    expect([front.seen.connections, healthy.seen.connections]).toEqual([1, 0]);
  });

  test("a failed check against a CA of the same name is explained", async () => {
    const { certificate, key: own } = await bareLeaf((await TestCa.make()).issued);
    const more = {
      cert: String(certificate),
      key: own.export({ type: "pkcs8", format: "pem" }),
      ca: [],
    };
    const error = await failureOf(
      client((await tlsFront(server, backend.url, more)).url).status(key),
    );
    expect(error).toMatchObject(refused("needs an authority key identifier"));
  });

  test("after two refusals of its own, the client tries no third connection", async () => {
    const front = await tlsFront(await otherCa.server(), backend.url);
    const lockd = client(front.url);
    for (const _call of [1, 2, 3]) {
      expect(await failureOf(lockd.status(key))).toMatchObject(refused("not from the CA"));
    }
    expect(front.seen.connections).toBe(2);
  });

  test("a client's certificate does not pass for a server's", async () => {
    const front = await tlsFront(await ca.client(), backend.url);
    const error = await failureOf(client(front.url).status(key));
    expect(error).toMatchObject(refused("needs a server bundle"));
  });

  test.each([
    [-2 * dayMs, "expired at"],
    [2 * dayMs, "is not valid before"],
  ])("a certificate that is out of date is not even presented", async (shiftMs, text) => {
    const front = await tlsFront(server, backend.url);
    const bundle = await ca.client(undefined, { nowMs: Date.now() + shiftMs, validForMs: dayMs });
    const error = await failureOf(client(front.url, bundle).acquire(waiting()));
    expect(error).toMatchObject(refused(`CN=client#${bundle.serial} in my.pem ${text}`));
    expect(front.seen.connections).toBe(0);
  });

  test("calls with a revoked certificate say so, and try no connection for 30 s", async () => {
    const front = await tlsFront(server, backend.url);
    front.revoke();
    // In real time, a connection counts as accepted if a busy machine is slow to hang up on it.
    const clock = new TodaysClock();
    const lockd = client(front.url, user, { clock });
    const refusedRound = async (): Promise<number> => {
      const calls = Array.from({ length: 10 }, () => failureOf(lockd.acquire(waiting())));
      for (const error of await Promise.all(calls)) {
        expect(error).toMatchObject({ ...refused("it is revoked"), outcomeUnknown: false });
      }
      return front.seen.connections;
    };
    const connections = await refusedRound();
    await clock.advance(29_999);
    expect(await refusedRound()).toBe(connections);
    front.revoke(0);
    await clock.advance(1);
    expect(await lockd.status(key)).toMatchObject({ held: false });
  });

  test("a revocation ends the calls that wait, with two failed handshakes for all", async () => {
    const front = await tlsFront(server, backend.url);
    // On this clock the calls wait for the probes, however long those take.
    const lockd = client(front.url, user, { clock: new TodaysClock() });
    const request = waiting();
    await lockd.acquire(request);
    const calls = Array.from({ length: 8 }, () => failureOf(lockd.acquire(request)));
    await until(async () => (await lockd.status(request)).waiters === 8);
    front.revoke();
    for (const error of await Promise.all(calls)) {
      expect(error).toMatchObject({ ...refused("it is revoked"), outcomeUnknown: true });
    }
    expect(front.seen.failed).toBe(2);
  });

  test.each(["never", "first"] as const)(
    "with wire %s, one call with a revoked certificate costs two handshakes",
    async (wire) => {
      const front = await tlsFront(server, backend.url);
      front.revoke();
      // On this clock the call waits for the WebSocket, however long that takes.
      const lockd = client(front.url, user, { wire, clock: new TodaysClock() });
      expect(await failureOf(lockd.acquire(waiting()))).toMatchObject(refused("it is revoked"));
      expect(front.seen.failed).toBe(2);
    },
  );

  test("a connection that breaks twice in a row is not taken for a refusal", async () => {
    const front = await tlsFront(server, backend.url);
    const lockd = client(front.url, user, { backoff: { baseMs: 5, failureRetries: -1 } });
    const request = waiting();
    const direct = httpLockdAt(backend.url);
    const first = await direct.acquire(request);
    const second = lockd.acquire(request);
    await until(async () => (await direct.status(request)).waiters === 1);
    await lockd.status(key);
    front.revoke(1);
    await until(() => front.seen.failed === 1);
    await direct.release(first);
    expect((await second).fencingToken).toBeGreaterThan(first.fencingToken);
  });

  test.each(["cut", "restart"])("a call that waits survives a %s", async (event) => {
    const front = await tlsFront(server, backend.url);
    const lockd = client(front.url, user, { backoff: { baseMs: 5, failureRetries: -1 } });
    const request = waiting();
    const first = await lockd.acquire(request);
    const second = lockd.acquire(request);
    const direct = httpLockdAt(backend.url);
    await until(async () => (await direct.status(request)).waiters === 1);
    const before = front.seen.accepted;
    if (event === "cut") front.cut();
    else {
      front.stop();
      expect(await failureOf(lockd.status(key))).toMatchObject({ code: "transport", fatal: false });
      await front.start();
    }
    await until(() => front.seen.accepted > before);
    await direct.release(first);
    expect((await second).fencingToken).toBeGreaterThan(first.fencingToken);
    expect(front.seen.failed).toBe(0);
  });

  test("a call that is given up while it connects is never sent", async () => {
    const stop = new AbortController();
    const ALPNCallback = () => {
      stop.abort();
      return "http/1.1";
    };
    const front = await tlsFront(server, backend.url, { ALPNCallback });
    const lockd = client(front.url, user, { closeTimeoutMs: 60_000 });
    const request = waiting();
    await failureOf(lockd.acquire(request, { signal: stop.signal }));
    await lockd.close();
    await until(() => front.seen.accepted + front.seen.failed === front.seen.connections);
    expect(await httpLockdAt(backend.url).status(request)).toMatchObject({ held: false });
  });

  test("without a bundle, an unknown CA is refused with the advice to name one", async () => {
    const front = await tlsFront(server, backend.url);
    const error = await failureOf(httpLockdAt(front.url, { httpLibrary }).acquire(waiting()));
    expect(error).toMatchObject(refused("needs bundlePath or bundlePem"));
    expect(front.seen.connections).toBe(1);
  });

  test("the wrong scheme is named and not tried again, in either direction", async () => {
    const secure = backend.url.replace("http:", "https:");
    expect(await failureOf(client(secure).acquire(waiting()))).toMatchObject({
      code: "transport",
      fatal: true,
      message: expect.stringContaining(`write ${backend.url}`),
    });
    const plain = await serve(() => ({
      kind: "answer",
      status: 400,
      body: "Client sent an HTTP request to an HTTPS server.\n",
    }));
    const error = await failureOf(client(plain.url).acquire(waiting()));
    expect(error).toMatchObject(refused(`write ${plain.url.replace("http:", "https:")}`));
  });

  test("a server that closes at once may be restarting, or blocking us", async () => {
    const closing = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    onTestFinished(() => void closing.close());
    await once(closing, "listening");
    const { port } = closing.address() as AddressInfo;
    expect(await failureOf(client(`127.0.0.1:${port}`).status(key))).toMatchObject({
      fatal: false,
      message: expect.stringContaining("blocks this address"),
    });
  });
});
