/** Busy writers on a bucket let a writer that keeps losing go first. */
import { describe, expect, test, vi } from "vitest";
import { LogStore } from "../../../../../src/features/shared-log/storage/log/log-store.ts";
import { LogOwned, type WriteBatch } from "../../../../../src/ports/store.ts";
import { TimedLog } from "./timed-log.ts";

const hintName = "turn-wanted";
const distantMs = 150;

/** The time limit of one attempt to renew a lease. */
const attemptMs = 5_000;

const put: WriteBatch = [{ kind: "put", name: "a", bytes: Buffer.of(1), when: { kind: "any" } }];

/** Starts writers that never rest. Returns the virtual times of their writes so far. */
async function startBusy(log: TimedLog, count = 1): Promise<number[]> {
  const writtenMs: number[] = [];
  const keepWriting = async (store: LogStore): Promise<void> => {
    for (;;) {
      await store.log.catchUp();
      await store.apply(put);
      writtenMs.push(log.scheduler.now);
    }
  };
  for (let left = count; left > 0; left -= 1) {
    keepWriting(await log.command()).catch((error: unknown) => {
      if (!(error instanceof LogOwned)) throw error;
    });
  }
  await log.scheduler.sleep(1_000);
  return writtenMs;
}

function longestGapMs(timesMs: readonly number[]): number {
  return Math.max(...timesMs.map((ms, at) => ms - (timesMs[at - 1] ?? ms)));
}

/** A distant writer, beside busy ones. */
async function crowd(count = 1) {
  const log = new TimedLog(30);
  const distant = await log.run(() => log.at(distantMs).command());
  return { log, distant, writtenMs: await log.run(() => startBusy(log, count)) };
}

test.each([1, 5])("a distant writer gets its frame in time beside %i busy", async (count) => {
  const { log, distant } = await crowd(count);
  const { ms } = await log.measure(() => distant.apply(put));
  expect(ms).toBeLessThan(attemptMs);
});

test("a distant server gets its claim through, and removes its hint", async () => {
  const log = new TimedLog(30);
  await log.run(() => startBusy(log));
  const standby = log.at(distantMs).standby();
  const taken = await log.run(() => standby.take({ node: "a", endpoints: [], leaseMs: 10_000 }));
  expect(taken).toBeInstanceOf(LogStore);
  expect(log.blobs.objects.has(hintName)).toBe(true);
  await log.run(() => log.scheduler.sleep(1_000));
  expect(log.blobs.objects.has(hintName)).toBe(false);
});

test("the hint is removed after a win, and the busy writer goes on", async () => {
  const { log, distant, writtenMs } = await crowd();
  await log.run(() => distant.apply(put));
  expect(log.blobs.objects.has(hintName)).toBe(true);
  const before = writtenMs.length;
  await log.run(() => log.scheduler.sleep(1_500));
  expect(log.blobs.objects.has(hintName)).toBe(false);
  expect(writtenMs.length).toBeGreaterThan(before + 5);
});

test("closing waits until the hint is removed", async () => {
  const { log, distant } = await crowd();
  await log.run(() => distant.apply(put));
  expect(log.blobs.objects.has(hintName)).toBe(true);
  await log.run(() => distant.close());
  expect(log.blobs.objects.has(hintName)).toBe(false);
});

test("a write that follows the asker's win at once need not ask again", async () => {
  const { log, distant } = await crowd();
  await log.run(() => distant.apply(put));
  const { frames } = await log.measure(async () => {
    await distant.log.catchUp();
    await distant.apply(put);
  });
  expect(frames).toBe(1);
});

test("the hint of a dead writer stops the others once, for a bounded time", async () => {
  const log = new TimedLog(30);
  const writtenMs = await log.run(() => startBusy(log));
  await log.blobs.create(hintName, Buffer.from(String(log.trueMs)));
  await log.run(() => log.scheduler.sleep(6_000));
  expect(longestGapMs(writtenMs)).toBeGreaterThan(2_000);
  writtenMs.splice(0, writtenMs.length - 1);
  await log.run(() => log.scheduler.sleep(6_000));
  expect(longestGapMs([...writtenMs, log.scheduler.now])).toBeLessThan(200);
});

test.each([
  { what: "garbage in it", text: "\u0000not a time", aheadMs: 0 },
  { what: "a date far ahead of the store's clock", text: "1", aheadMs: 3_600_000 },
])("a hint with $what stops nobody, and an asker replaces it", async ({ text, aheadMs }) => {
  const { log, distant, writtenMs } = await crowd();
  log.blobs.objects.set(hintName, { bytes: Buffer.from(text), written: log.trueMs + aheadMs });
  await log.run(() => log.scheduler.sleep(1_500));
  expect(longestGapMs([...writtenMs, log.scheduler.now])).toBeLessThan(200);
  await log.run(() => distant.apply(put));
  expect(log.blobs.objects.get(hintName)?.bytes.toString()).toMatch(/^\d{13}$/);
});

test("a short command makes no request about the hint, even if it loses a race", async () => {
  const log = new TimedLog(30);
  const [command, other] = await log.run(async () => [await log.command(), await log.command()]);
  await log.run(() => other.apply(put));
  const get = vi.spyOn(log.blobs, "get");
  const requests = await log.measure(async () => {
    await command.apply(put);
    await command.apply(put);
    await command.close();
  });
  expect(get.mock.calls.map(([name]) => name)).not.toContain(hintName);
  expect(requests).toMatchObject({ create: 3, frames: 3, delete: 0 });
});

describe("the hint of renewals", () => {
  /** A renewal of the distant writer is open, and has asked. */
  async function asking() {
    const { log, distant, writtenMs } = await crowd();
    const pass = (ms: number) => log.run(() => log.scheduler.sleep(ms));
    const begin = () => distant.log.beginRenewal() ?? expect.unreachable();
    const isThere = (): boolean => log.blobs.objects.has("renewal-wanted");
    await log.run(async () => await distant.log.catchUp());
    const end = begin();
    await pass(1_400);
    expect(isThere()).toBe(false);
    await pass(600);
    expect(isThere()).toBe(true);
    return { log, distant, writtenMs, pass, begin, isThere, end };
  }

  test("stops the busy writer until the renewal has its response", async () => {
    const { writtenMs, pass, isThere, end } = await asking();
    await pass(1_000);
    const before = writtenMs.length;
    await pass(1_000);
    expect(writtenMs).toHaveLength(before);
    end(false);
    await pass(1_000);
    expect(isThere()).toBe(false);
    expect(writtenMs.length).toBeGreaterThan(before);
  });

  test("stays for the next attempt after a timeout, and goes if none follows", async () => {
    const { pass, begin, isThere, end } = await asking();
    end(true);
    await pass(500);
    const endRetry = begin();
    await pass(1_000);
    expect(isThere()).toBe(true);
    endRetry(true);
    await pass(1_500);
    expect(isThere()).toBe(false);
  });

  test("stays for all that were open at the first response, but not for later ones", async () => {
    const { pass, begin, isThere, end } = await asking();
    const endSecond = begin();
    end(false);
    begin();
    await pass(500);
    expect(isThere()).toBe(true);
    endSecond(false);
    await pass(500);
    expect(isThere()).toBe(false);
  });

  test("comes back for a later renewal that is slow too", async () => {
    const { log, distant, pass, begin, isThere, end } = await asking();
    const endSecond = begin();
    end(false);
    begin();
    await log.run(async () => await distant.log.catchUp());
    endSecond(false);
    await pass(500);
    expect(isThere()).toBe(false);
    await pass(1_500);
    expect(isThere()).toBe(true);
  });

  test.each([
    [hintName, 1],
    [hintName, 0],
    ["renewal-wanted", 1],
  ])("a renewal does not sit out an older %s, after %i frames of others", async (name, frames) => {
    const log = new TimedLog(10);
    const [holder, other] = await log.run(async () => [await log.command(), await log.command()]);
    if (frames > 0) await log.run(() => other.apply(put));
    await log.blobs.create(name, Buffer.from("1"));
    let longestMs = 0;
    for (let renewals = 0; renewals < 200; renewals += 1) {
      const end = holder.log.beginRenewal();
      longestMs = Math.max(longestMs, (await log.measure(() => holder.apply(put))).ms);
      end?.(false);
    }
    expect(longestMs).toBeGreaterThan(1_000);
    expect(longestMs).toBeLessThan(2_500);
  });

  test("is removed when its process closes the store", async () => {
    const { log, distant, isThere, end } = await asking();
    end(true);
    await log.run(() => distant.close());
    expect(isThere()).toBe(false);
    expect(await log.measure(() => log.scheduler.sleep(2_000))).toMatchObject({ delete: 0 });
    expect(isThere()).toBe(false);
  });

  test("costs no request if the store is merely slow", async () => {
    const log = new TimedLog(2_000);
    const alone = await log.run(() => log.command());
    alone.log.beginRenewal();
    expect(await log.measure(() => alone.apply(put))).toMatchObject({ create: 1, get: 0 });
  });
});
