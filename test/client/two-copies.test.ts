/**
 * One process may hold two copies of this library: after a hot reload, beside a bundle, in a test
 * runner that resets modules. What one copy made works with the other.
 */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { InternalClient } from "../../src/client/client.ts";
import type { ConsumerContext, LeaseSession, LockdClient } from "../../src/index.ts";
import { centsAt, founded } from "../features/islands/client/islands-fixture.ts";

type Library = typeof import("../../src/index.ts");
let [first, second]: Library[] = [];
let lockd: LockdClient;

beforeAll(async () => {
  first = await import("../../src/index.ts");
  vi.resetModules();
  second = await import("../../src/index.ts");
  lockd = await first.openLockd({ store: "mem://" });
});

afterAll(() => lockd.close());

test("errors of one copy are recognised by the other", async () => {
  expect(second?.LockdError).not.toBe(first?.LockdError);
  await lockd.acquire({ key: "held", owner: "one", ttlMs: 60_000 });
  const request = { key: "held", owner: "two", ttlMs: 1_000 };
  const refused = await lockd.acquire({ ...request, waitMs: "none" }).catch((error) => error);
  const missing = await lockd.load("missing").catch((error) => error);
  const taken = await lockd.acquire({ ...request, ifNotExists: true }).catch((error) => error);
  for (const library of [first, second]) {
    expect(refused).toBeInstanceOf(library?.LockdApiError);
    expect(refused).toBeInstanceOf(library?.LockdError);
    expect(refused).not.toBeInstanceOf(library?.LockdConfigError);
    expect(refused).not.toBeInstanceOf(library?.ConflictError);
    expect(missing).toBeInstanceOf(library?.StateNotFoundError);
    expect(missing).not.toBeInstanceOf(library?.LockdApiError);
    expect(library?.isRetryable(refused)).toBe(true);
    expect(library?.isAlreadyExists(taken)).toBe(taken.code === "already_exists");
  }
});

test("a class that a program derives from an error stays its own", () => {
  const { LockdError, LockdConfigError } = second as Library;
  class Mine extends LockdError {}
  const error = new LockdError("code", "text");
  expect(error).not.toBeInstanceOf(Mine);
  expect(new Mine("code", "text")).toBeInstanceOf(Mine);
  expect(new Mine("code", "text")).toBeInstanceOf(first?.LockdError);
  for (const other of [undefined, null, "text", {}, new Error("text"), { name: "LockdError" }]) {
    expect(other).not.toBeInstanceOf(LockdError);
    expect(other).not.toBeInstanceOf(LockdConfigError);
  }
});

test("functions of one copy take clients of the other", async () => {
  const { startConsumers, withCorrelation, withLease } = second as Library;
  const seen = new Promise<string>((resolve) => {
    const group = startConsumers(lockd, [
      { queue: "jobs", handler: async ({ message }) => resolve(await message.payload.text()) },
    ]);
    void group.done;
  });
  await withCorrelation(lockd, "from-the-second").enqueue("jobs", "hello");
  expect(await seen).toBe("hello");
  const request = { key: "lease", owner: "one", ttlMs: 60_000 };
  expect(await withLease(lockd, request, async (lease) => lease.key)).toBe("lease");
  expect(() => startConsumers({} as LockdClient, [])).toThrow("needs a client of this library");
});

test("withLease forwards an abort to a session of the other copy", async () => {
  const { withLease } = second as Library;
  const abort = new AbortController();
  const request = { key: "told", owner: "one", ttlMs: 60_000 };
  const work = async (lease: LeaseSession) => {
    abort.abort("stop");
    expect(lease.signal.reason).toBe("stop");
  };
  await expect(withLease(lockd, request, work, abort.signal)).rejects.toBe("stop");
});

test("a state is mutated through a client without a mutator, as that of 0.3.0", async () => {
  const { startConsumers } = second as Library;
  await using old = await (first as Library).openLockd({ store: "mem://" });
  delete (old as InternalClient).options.mutator;
  await old.enqueue("jobs", "hello");
  const { promise, resolve } = Promise.withResolvers<unknown>();
  const handler = async ({ state }: ConsumerContext) => {
    await state?.mutate("/n++");
    resolve(await state?.load());
  };
  startConsumers(old, [{ queue: "jobs", withState: true, handler, onError: resolve }]);
  expect(await promise).toEqual({ n: 1 });
});

test("tx.on takes a client that lacks what one of 0.3.0 lacks", async () => {
  const { there, transfer } = await founded();
  const { shared, options } = there.client as InternalClient;
  Reflect.deleteProperty(shared, "acquires");
  delete options.mutator;
  await transfer();
  expect(await centsAt(there)).toBe(5);
});
