import { expect, test, vi } from "vitest";
import { openError } from "../../src/features/shared-log/storage/log/open-log.ts";
import type { LogStatus } from "../../src/ports/shared-log.ts";
import { StoreFailure, type StoreFailureKind } from "../../src/ports/store.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { writeNothing } from "../../src/storage/decorators/store-with.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { StoreFaults } from "../../src/storage/store-faults.ts";
import { ManualClock } from "../support/manual-clock.ts";

/** A store whose first write has failed, as all further ones do. */
async function failing(kind: StoreFailureKind) {
  const clock = new ManualClock();
  const inner = new MemoryStore();
  const log = { frame: 1, checkpoint: 0, owner: undefined, ownedUntilMs: 0, behindMs: 0 };
  const standby = { place: { kind: "memory" } as const, status: vi.fn((): LogStatus => log) };
  const faults = new StoreFaults({ standby, clock, telemetry: silentTelemetry });
  const apply = vi.spyOn(inner, "apply").mockRejectedValue(new StoreFailure(kind, "why"));
  const store = faults.watch(inner);
  await writeNothing(store);
  return { clock, faults, apply, inner, store, standby, log };
}

test("an idle server notices by itself that writes work again", async () => {
  const { clock, faults, apply, store } = await failing("full");
  await store.get("reads/work");
  await clock.advance(120_000);
  expect(faults.current()).toEqual({ code: "store_full", detail: "why", needsRestart: false });
  apply.mockRestore();
  await clock.advance(5_000);
  expect(faults.current()).toBeUndefined();
  expect(clock.scheduled).toBe(0);
});

test.for([
  ["failed", true],
  ["unavailable", false],
  ["read_only", false],
  ["replaced", false],
] as const)("writes that stay %s for 30 s ask for a restart: %s", async ([kind, needsRestart]) => {
  const { clock, faults } = await failing(kind);
  await clock.advance(29_000);
  expect(faults.current()?.needsRestart).toBe(false);
  await clock.advance(1_000);
  expect(faults.current()?.needsRestart).toBe(needsRestart);
});

test("polls count after the store is lost, and one that works ends the fault", async () => {
  const { clock, faults } = await failing("failed");
  faults.unwatch();
  expect(clock.scheduled).toBe(0);
  const poll = () => faults.failed("poll", openError(new StoreFailure("failed", "no bucket")));
  poll();
  await clock.advance(30_000);
  poll();
  expect(faults.current()).toEqual({
    code: "store_failed",
    detail: "no bucket",
    needsRestart: true,
  });
  faults.succeeded("poll");
  expect(faults.current()).toBeUndefined();
});

test("a read that failed once is forgotten, and a damaged record is no fault", async () => {
  const { clock, faults, inner, store } = await failing("corrupt");
  expect(faults.current()).toBeUndefined();
  vi.spyOn(inner, "get").mockRejectedValue(new StoreFailure("failed", "EIO"));
  await store.get("k").catch(() => {});
  expect(faults.current()?.code).toBe("store_failed");
  await clock.advance(60_000);
  expect(faults.current()).toBeUndefined();
});

test("a standby reports a bucket that it keeps retrying, before its poll fails", async () => {
  const { faults, standby, log } = await failing("passive");
  faults.unwatch();
  standby.status.mockReturnValue({ ...log, behindMs: 1_000, lastFailure: "503" });
  expect(faults.current()).toBeUndefined();
  standby.status.mockReturnValue({ ...log, behindMs: 5_000, lastFailure: "503" });
  expect(faults.current()).toMatchObject({ code: "store_unavailable", detail: "503" });
});

test("a write that keeps failing while others would work asks for no restart", async () => {
  const { clock, faults, apply, store } = await failing("failed");
  apply.mockImplementation(async ([step]) => {
    if (step?.name === "bad") throw new StoreFailure("failed", "why");
    return { kind: "applied", tags: [] };
  });
  for (let second = 0; second < 40; second += 1) {
    await store.apply([{ kind: "delete", name: "bad", when: { kind: "any" } }]).catch(() => {});
    await clock.advance(1_000);
    expect(faults.current()?.needsRestart).not.toBe(true);
  }
});

test("uploads that keep failing are reported, but ask for no restart", async () => {
  const { clock, faults, inner, store } = await failing("corrupt");
  vi.spyOn(inner, "putStream").mockRejectedValue(new StoreFailure("failed", "file too large"));
  for (const ms of [0, 30_000]) {
    await clock.advance(ms);
    await store.putStream("b", (async function* () {})()).catch(() => {});
  }
  expect(faults.current()).toMatchObject({ code: "store_failed", needsRestart: false });
});

test.for([
  ["a refused key", true],
  ["a missing bucket", false],
] as const)("after 30 s, only a restart ends %s: %s", async ([why, refusesCredentials]) => {
  const { clock, faults } = await failing("corrupt");
  faults.unwatch();
  const error = openError(new StoreFailure("failed", why, { refusesCredentials }));
  for (const ms of [0, 29_000]) {
    await clock.advance(ms);
    faults.failed("poll", error);
    expect(faults.incurable()).toBeUndefined();
  }
  await clock.advance(1_000);
  faults.failed("poll", error);
  expect(faults.incurable()?.detail).toBe(refusesCredentials ? why : undefined);
});

test.for([
  ["failed", "why"],
  ["replaced", undefined],
] as const)("a store that has stopped writing as %s is incurable: %s", async ([kind, detail]) => {
  const { faults, inner } = await failing("corrupt");
  faults.watch(Object.assign(inner, { fatalFailure: () => new StoreFailure(kind, "why") }));
  expect(faults.incurable()?.detail).toBe(detail);
});

test("an upload that lacked descriptors is no fault once there are some", async () => {
  const { faults } = await failing("corrupt");
  faults.failed("putStream", new StoreFailure("full", "content: EMFILE: too many open files"));
  expect(faults.current()).toBeUndefined();
  faults.failed("putStream", new StoreFailure("full", "content: ENOSPC: no space left"));
  expect(faults.current()?.code).toBe("store_full");
});

test("writes that lack descriptors stay a fault until one succeeds", async () => {
  const { clock, faults, apply } = await failing("full");
  apply.mockRejectedValue(new StoreFailure("full", "journal: EMFILE: too many open files"));
  await clock.advance(5_000);
  expect(faults.current()?.detail).toContain("EMFILE");
  apply.mockRestore();
  await clock.advance(5_000);
  expect(faults.current()).toBeUndefined();
});
