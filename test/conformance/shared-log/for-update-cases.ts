/** `acquireForUpdate` when connections break or stall: the client's, or those to the store. */
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, type TestContext, test } from "vitest";
import type { ClientOptions, LockdClient, UpdateContext } from "../../../src/client/types.ts";
import { createClient } from "../../../src/index.ts";
import { blobsOf, type SharedStore, storeBelow } from "../../support/shared-stores.ts";
import { type ProxyFault, TcpProxy } from "../../support/tcp-proxy.ts";
import { withGrowingTime } from "../../support/until.ts";
import { freshKey, json, LockdFixture, patient, refusal } from "../lockd-suite.ts";
import { faultyBlobs } from "./faulty-blobs.ts";
import { large, stage } from "./large-body.ts";
import { type OpenedServer, openInline, openServer } from "./open-store.ts";

/** Longer than the test, so that a lease that is left behind cannot go unnoticed by expiring. */
const ttlMs = 1_800_000;

const largeBytes = 256 * 1024;

const requestFor = (key: string) => ({ key, owner: "w", ttlMs, waitMs: "forever" as const });

async function increment(lease: UpdateContext): Promise<void> {
  const { n = 0 } = lease.state.exists ? await lease.state.json<{ n: number }>() : {};
  await lease.save({ n: n + 1 });
}

/** A new key for one test case, and a client that reaches the server through a proxy. */
type Connect = (
  context: TestContext,
  options?: ClientOptions,
) => Promise<{ key: string; client: LockdClient; proxy: TcpProxy }>;

export function describeForUpdate(store: SharedStore): void {
  describe.concurrent("acquire for update", () => {
    const fixture = new LockdFixture();
    let server: OpenedServer;
    beforeAll(async () => {
      server = await openServer(storeBelow(store));
      fixture.lockd = server.lockd;
    });
    afterAll(() => server?.close());
    const connect: Connect = async ({ onTestFinished }, options) => {
      const proxy = await TcpProxy.before(server.url);
      const client = createClient({ ...patient, endpoints: proxy.url, wire: "never", ...options });
      onTestFinished(async () => {
        await client.close({ releaseSessions: false });
        await proxy.close();
      });
      return { key: freshKey(), client, proxy };
    };
    disconnectCases(fixture, connect);
    lostLeaseCases(fixture, connect);
    timeoutCases(fixture, connect);
    storeFaultCases(store);
  });
}

/**
 * Injects one fault into the first request to `route`, or into its response, after `bytes` bytes.
 */
function failOnce(
  proxy: TcpProxy,
  at: { route: string; direction: "request" | "response"; fault: ProxyFault; bytes?: number },
): void {
  let [left, connection]: [number, unknown?] = [0];
  proxy.decide = (direction, chunk, client) => {
    if (direction === "request" && chunk.includes(` /v1/${at.route}`)) {
      left = at.bytes ?? 0;
      connection = client;
    }
    if (client !== connection || direction !== at.direction || proxy.faults > 0) return undefined;
    left -= chunk.length;
    return left < 0 ? at.fault : undefined;
  };
}

async function expectFree(
  fixture: LockdFixture,
  key: string,
  text: string | undefined,
): Promise<void> {
  expect(await fixture.lockd.status({ key })).toMatchObject({ held: false, staged: false });
  expect(await fixture.publicText(key)).toBe(text);
}

/** Handlers that read a body, by the route that sends it. */
const downloads: Record<string, (lease: UpdateContext) => Promise<string>> = {
  get: ({ state }) => state.text(),
  attachment: async ({ session }) => (await session.attachments.retrieve({ name: "a" })).text(),
};

function disconnectCases(fixture: LockdFixture, connect: Connect): void {
  for (const route of ["acquire", "update", "release"]) {
    for (const direction of ["request", "response"] as const) {
      test(`counts once if the ${direction} of its ${route} is lost`, async (context) => {
        const { key, client, proxy } = await connect(context);
        failOnce(proxy, { route, direction, fault: "reset" });
        await client.acquireForUpdate(requestFor(key), increment);
        expect(proxy.faults).toBe(1);
        await expectFree(fixture, key, '{"n":1}');
      });
    }
  }

  test("stores a large state whole after a reset during its upload", async (context) => {
    const { key, client, proxy } = await connect(context);
    const text = large("uploaded", largeBytes);
    const bytes = largeBytes / 2;
    failOnce(proxy, { route: "update", direction: "request", fault: "reset", bytes });
    await client.acquireForUpdate(requestFor(key), (lease) => lease.update(text));
    expect(proxy.faults).toBe(1);
    await expectFree(fixture, key, text);
  });

  for (const [route, read] of Object.entries(downloads)) {
    test(`runs again if the large response to its ${route} breaks off`, async (context) => {
      const { key, client, proxy } = await connect(context);
      const text = large("downloaded", largeBytes);
      const lease = await stage(fixture, text, { key });
      await fixture.lockd.attachments.attach({ ...lease, name: "a" }, json(text));
      await fixture.lockd.release(lease);
      failOnce(proxy, { route, direction: "response", fault: "reset", bytes: largeBytes / 2 });
      expect(await client.acquireForUpdate(requestFor(key), read)).toBe(text);
      expect(proxy.faults).toBe(1);
      await expectFree(fixture, key, text);
    });
  }

  for (const wire of ["never", "first"] as const) {
    test(`rivals count exactly while their connections break (wire: ${wire})`, async (context) => {
      const { key, client, proxy } = await connect(context, { wire, failureRetries: -1 });
      const rival = () =>
        client.acquireForUpdate(requestFor(key), async (lease) => {
          await increment(lease);
          if (lease.attempt === 1) proxy.reset();
        });
      await Promise.all([rival(), rival(), rival(), rival()]);
      await expectFree(fixture, key, '{"n":4}');
    });
  }
}

function lostLeaseCases(fixture: LockdFixture, connect: Connect): void {
  /** Stages a state, and is cut off until the lease has expired and another has committed. */
  async function loseLease({ session }: UpdateContext, proxy: TcpProxy): Promise<void> {
    const { key, leaseId, txnId, fencingToken } = session;
    await session.update(large("of the first holder"));
    const { serverUrl } = proxy;
    proxy.serverUrl = undefined;
    proxy.reset();
    await fixture.expire({ key, leaseId, txnId, fencingToken });
    await expectFree(fixture, key, undefined);
    await fixture.commit(key, { n: 10 });
    proxy.serverUrl = serverUrl;
  }

  test("runs again on the newer state after a disconnect outlasts its lease", async (context) => {
    const { key, client, proxy } = await connect(context);
    const tokens: number[] = [];
    await client.acquireForUpdate(requestFor(key), (lease) => {
      tokens.push(lease.session.fencingToken);
      return lease.attempt === 1 ? loseLease(lease, proxy) : increment(lease);
    });
    expect(tokens).toEqual([1, 3]);
    await expectFree(fixture, key, '{"n":11}');
  });

  test("reports the lost lease and commits nothing if it may not run again", async (context) => {
    const { key, client, proxy } = await connect(context);
    const handler = (lease: UpdateContext) => loseLease(lease, proxy);
    const call = client.acquireForUpdate(requestFor(key), handler, { retryHandler: false });
    await context.expect(call).rejects.toMatchObject({ name: "LeaseLostError" });
    await expectFree(fixture, key, '{"n":10}');
  });

  test("aborts the handler when no renewal gets through", async (context) => {
    const { key, client, proxy } = await connect(context, { closeTimeoutMs: 1_000 });
    const handler = async (lease: UpdateContext): Promise<void> => {
      await increment(lease);
      proxy.decide = () => "stall";
      if (!lease.signal.aborted) await once(lease.signal, "abort");
    };
    const request = { ...requestFor(key), ttlMs: 3_000 };
    const call = client.acquireForUpdate(request, handler, { retryHandler: false });
    await context.expect(call).rejects.toMatchObject({ name: "LeaseLostError" });
    await fixture.acquire({ key, blockSeconds: 120 });
    expect(await fixture.publicText(key)).toBeUndefined();
  });
}

function timeoutCases(fixture: LockdFixture, connect: Connect): void {
  test("gives up waiting without running the handler", async (context) => {
    const { key, client } = await connect(context);
    const held = await fixture.acquire({ key });
    const call = client.acquireForUpdate({ ...requestFor(key), waitMs: 1_000 }, increment);
    expect(await refusal(call)).toBe("acquire_timeout");
    await fixture.waiters(key, 0);
    await fixture.lockd.release(held);
    await expectFree(fixture, key, undefined);
  });

  test("a waiter that disconnects does not get the key", async (context) => {
    const { key, client, proxy } = await connect(context, { failureRetries: 0 });
    const held = await fixture.acquire({ key });
    const call = refusal(client.acquireForUpdate(requestFor(key), increment));
    await fixture.waiters(key, 1);
    await proxy.close();
    await fixture.waiters(key, 0);
    await fixture.lockd.release(held);
    expect(await call).not.toBe("");
    expect((await fixture.acquire({ key })).fencingToken).toBe(2);
  });

  test("rolls back when its time limit ends during the handler", async (context) => {
    const { client } = await connect(context);
    await withGrowingTime(async (seconds) => {
      const key = freshKey();
      let isStaged = false;
      const handler = async (lease: UpdateContext): Promise<void> => {
        await lease.update(large("too late"));
        isStaged = true;
        if (!lease.signal.aborted) await once(lease.signal, "abort");
      };
      const limit = { timeoutMs: 1_000 * seconds };
      const code = await refusal(client.acquireForUpdate(requestFor(key), handler, limit));
      if (!isStaged) return false;
      expect(code).toBe("timeout");
      return await expectFree(fixture, key, undefined);
    });
  });

  test("waits out its own lease if the response to its acquire never comes", async (context) => {
    await withGrowingTime(async (seconds) => {
      const { key, client, proxy } = await connect(context, {
        forUpdateTimeoutMs: 1_000 * seconds,
      });
      failOnce(proxy, { route: "acquire", direction: "response", fault: "stall" });
      const request = { ...requestFor(key), ttlMs: 3_000 * seconds };
      const code = await refusal(client.acquireForUpdate(request, increment));
      if (["timeout", "lease_expired"].includes(code)) return false;
      expect([code, proxy.faults]).toEqual(["", 1]);
      return await expectFree(fixture, key, '{"n":1}');
    });
  });

  for (const route of ["update", "release"]) {
    test(`counts once if the response to its ${route} never comes`, async (context) => {
      const limits = { httpTimeoutMs: 2_000, closeTimeoutMs: 2_000, failureRetries: -1 };
      const { key, client, proxy } = await connect(context, limits);
      failOnce(proxy, { route, direction: "response", fault: "stall" });
      await client.acquireForUpdate(requestFor(key), increment);
      expect(proxy.faults).toBe(1);
      await expectFree(fixture, key, '{"n":1}');
    });
  }
}

function storeFaultCases(root: SharedStore): void {
  for (const [name, open] of [
    ["a server", openServer],
    ["a program without a server", openInline],
  ] as const) {
    test(`counts exactly while ${name} loses writes and their responses`, async (context) => {
      const store = storeBelow(root);
      const real = await blobsOf(store);
      let writes = 0;
      let isFaulty = false;
      const faults = ["lose response", undefined, "lose request", undefined] as const;
      const blobs = faultyBlobs(real, (verb) =>
        isFaulty && verb === "create" ? faults[writes++ % faults.length] : undefined,
      );
      const { lockd, close } = await open(store, { blobs });
      context.onTestFinished(() => close().finally(() => real.close()));
      const fixture = Object.assign(new LockdFixture(), { lockd });
      const key = freshKey();
      const client = createClient({ ...patient, transport: lockd });
      await fixture.commit(key, { n: 0 });
      isFaulty = true;
      await Promise.all([1, 2, 3].map(() => client.acquireForUpdate(requestFor(key), increment)));
      expect(writes).toBeGreaterThan(faults.length);
      await expectFree(fixture, key, '{"n":3}');
      expect((await fixture.acquire({ key })).fencingToken).toBe(5);
    });
  }
}
