/** A holder's write leaves out the read of the log before it, and is right all the same. */
import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { SystemClock } from "../../../../src/platform/clock.ts";
import { LeaseClock } from "../../../../src/platform/lease-clock.ts";
import { addressOf } from "../../../conformance/lockd-suite.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";

const request = { key: "k", owner: "w", ttlSeconds: 1_800, blockSeconds: -1 };
const state = Buffer.from("1");

/** A program that holds a key, and a second one. Time passes only by `pass`. */
async function holding() {
  let passedMs = 0;
  const startMs = Date.now();
  const blobs = new MemoryBlobs(() => startMs + passedMs);
  const program = (): LocalLockd => {
    const machine = new SystemClock(
      new LeaseClock({ steadyMs: () => passedMs, bootMs: undefined }),
    );
    machine.read = () => ({ boot: "", upMs: passedMs, wallMs: machine.wallMs() });
    const ports = {
      blobs,
      machine,
      pause: () => new Promise<void>((resolve) => setImmediate(resolve)),
    };
    const lockd = new LocalLockd({ store: "aws://never-asked", log: { ports } });
    onTestFinished(() => lockd.close());
    return lockd;
  };
  const holder = program();
  const lease = addressOf(await holder.acquire(request));
  const get = vi.spyOn(blobs, "get");
  const create = vi.spyOn(blobs, "create");
  /** The requests for frames that a call makes, in their order. */
  const requestsOf = async (call: () => Promise<unknown>): Promise<string[]> => {
    for (const spy of [get, create]) spy.mockClear();
    await call();
    const requests: string[] = [];
    for (const [verb, { mock }] of Object.entries({ get, create })) {
      for (const [at, order] of mock.invocationCallOrder.entries()) {
        if (mock.calls[at]?.[0].startsWith("log/")) requests[order] = verb;
      }
    }
    return Object.values(requests);
  };
  const pass = (ms: number): number => (passedMs += ms);
  return { holder, lease, other: program(), requestsOf, pass };
}

test("each write of a lone holder is one request", async () => {
  const { holder, lease, requestsOf, pass } = await holding();
  for (const call of [
    () => holder.update(lease, state),
    () => holder.keepAlive({ ...lease, ttlSeconds: 60 }),
    () => holder.updateMetadata({ ...lease, queryHidden: true }),
    () => holder.remove(lease),
    () => holder.release(lease),
  ]) {
    pass(1_000);
    expect(await requestsOf(call), String(call)).toEqual(["create"]);
  }
  expect(await requestsOf(() => holder.acquire(request))).toEqual(["get", "create"]);
});

test("a holder reads first after a pause, in which the log may have got a gap", async () => {
  const { holder, lease, requestsOf, pass } = await holding();
  pass(1_501);
  expect(await requestsOf(() => holder.release(lease))).toEqual(["get", "create"]);
});

test("a holder reads first before a stream, which could not be sent again", async () => {
  const { holder, lease, requestsOf } = await holding();
  const update = () => holder.update(lease, Readable.from([state]));
  expect(await requestsOf(update)).toEqual(["get", "create"]);
});

test("a holder reads first for two seconds after it has met another writer", async () => {
  const { holder, lease, other, requestsOf, pass } = await holding();
  await other.acquire({ ...request, key: "other" });
  const firstRequests = [];
  for (const ms of [0, 1_000, 1_000, 1]) {
    pass(ms);
    firstRequests.push((await requestsOf(() => holder.update(lease, state)))[0]);
  }
  expect(firstRequests).toEqual(["create", "get", "get", "create"]);
});

test("a holder whose key has gone to another process is refused", async () => {
  const { holder, lease, other } = await holding();
  await other.release(lease);
  await other.acquire(request);
  await expect(holder.update(lease, state)).rejects.toMatchObject({ status: 403 });
});

test("a lease that another process has just taken can be used at once", async () => {
  const { holder, lease, other } = await holding();
  await other.release(lease);
  const next = addressOf(await other.acquire(request));
  await other.update(next, state);
  await holder.release(next);
  expect(await other.describe({ key: "k" })).toMatchObject({ version: 1 });
});

test("a release commits what another process has staged under the lease", async () => {
  const { holder, lease, other } = await holding();
  await other.update(lease, state);
  await holder.release(lease);
  expect(await other.describe({ key: "k" })).toMatchObject({ version: 1 });
});
