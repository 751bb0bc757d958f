/** How a worker takes its messages, each in a transaction of its own; over an engine in memory. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LockdTransportError } from "../../../src/api/errors.ts";
import type { DequeueRequest, Queues } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import { Worker } from "../../../src/runner/work/worker.ts";
import { testEngine } from "../../support/test-engine.ts";

let directory: string;
let watchdog: Watchdog;
let engine: Engine;
let requests: DequeueRequest[];
const clock = new RunClock();

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-worker-txn-"));
  watchdog = new Watchdog(clock);
  ({ engine } = testEngine({ random: systemRandom() }));
  requests = [];
});
afterEach(async () => {
  watchdog.close();
  await engine.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Works on `max` messages; the responses of the first `lost` requests never come. */
async function workOn(max: number, ...[inTransaction, lost]: [boolean, number]): Promise<void> {
  let left = lost;
  const queues: Queues = Object.assign(Object.create(engine.queues), {
    dequeue: async (request: DequeueRequest) => {
      requests.push(request);
      const page = await engine.queues.dequeue(request);
      left -= 1;
      if (left < 0) return page;
      throw new LockdTransportError("transport", "cut", { outcomeUnknown: true });
    },
  });
  const worker = new Worker({
    clock,
    termGraceMs: 200,
    watchdog,
    directory,
    queues,
    lockd: engine,
    inTransaction,
    command: ["true"],
    take: { queue: "in", owner: "w" },
    commandEnvironment: () => process.env,
    linger: { ms: 600_000, graceMs: 200 },
    limits: {
      concurrency: 1,
      max,
      idleExitMs: Infinity,
      closeTimeoutMs: 1_000,
      termGraceMs: 200,
    },
    nackDelayMs: undefined,
    maxDeliveries: Infinity,
    say: () => {},
  });
  await worker.run();
}

async function put(count: number): Promise<void> {
  for (let at = 0; at < count; at += 1) {
    await engine.queues.enqueue({ queue: "in" }, Buffer.from("x"));
  }
}

test("every dequeue is bound to a transaction of its own", async () => {
  await put(2);
  await workOn(2, true, 0);
  expect(requests.every(({ txnBound }) => txnBound === true)).toBe(true);
  expect(new Set(requests.map(({ txnId }) => txnId)).size).toBe(2);
  for (const { txnId } of requests) {
    expect((await engine.transactions.explain({ txnId })).state).toBe("commit");
  }
});

test("a message whose delivery never arrived goes back at once, unsettled", async () => {
  await put(1);
  await workOn(1, true, 1);
  const states = requests.map(async ({ txnId }) => engine.transactions.explain({ txnId }));
  expect((await Promise.all(states)).map(({ state }) => state)).toEqual(["rollback", "commit"]);
});

test("without --transaction no dequeue names a transaction", async () => {
  await put(1);
  await workOn(1, false, 0);
  expect(requests.map(({ txnId, txnBound }) => [txnId, txnBound])).toEqual([
    [undefined, undefined],
  ]);
});
