/**
 * One process may hold two copies of this library: after a hot reload, beside a bundle, in a test
 * runner that resets modules. What one copy made works with the other.
 */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { LeaseSession, LockdClient } from "../../src/index.ts";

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
