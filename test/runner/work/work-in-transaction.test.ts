/** One message and its transaction, over an engine in memory; with a real watchdog and commands. */
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { failure, LockdTransportError } from "../../../src/api/errors.ts";
import type { KeepAliveRequest } from "../../../src/api/keys.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { DecideRequest } from "../../../src/api/transactions.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { Watchdog } from "../../../src/runner/fencing/watchdog.ts";
import { CommandTransaction } from "../../../src/runner/txn/command-transaction.ts";
import { keyLine } from "../../../src/runner/txn/keys-file.ts";
import { FencedMessage } from "../../../src/runner/work/fenced-message.ts";
import { MessageWork } from "../../../src/runner/work/message-work.ts";
import { addressOf, json } from "../../conformance/lockd-suite.ts";
import { testEngine } from "../../support/test-engine.ts";
import { until } from "../../support/until.ts";

const watchClock = new RunClock();
let directory: string;
let watchdog: Watchdog;
let output: string[];

beforeAll(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-work-txn-"));
  watchdog = new Watchdog(watchClock);
});
afterAll(() => {
  watchdog.close();
  rmSync(directory, { recursive: true, force: true });
});
beforeEach(() => {
  output = [];
});

interface Scenario {
  /** Milliseconds that the worker's clock is ahead, to make its timeouts expire. */
  aheadMs: number;
  /** Whether the key is written to the worker's notes. */
  readonly recordsKey: boolean;
  /** Called before a decision; if it throws, the decision never reaches the engine. */
  onDecide?: (state: string) => void;
  /** After a decision: its response is lost when this throws. */
  onDecided?: (state: string) => void;
  onKeepAlive?: (request: KeepAliveRequest) => void;
}

/** A message "in" taken in a transaction that has staged a key and sent a message "out". */
async function begin(overrides: Partial<Scenario> = {}) {
  const scenario: Scenario = { aheadMs: 0, recordsKey: true, ...overrides };
  // Commands are found by their lease: those of other tests must have other ones.
  const { engine, clock: engineClock } = testEngine({ random: systemRandom() });
  const { queues } = engine;
  const clock = new RunClock({
    steadyMs: () => Number(process.hrtime.bigint()) / 1e6 + scenario.aheadMs,
    bootMs: undefined,
    wallMs: () => engineClock.wallMs(),
  });
  const lockd = {
    transactions: Object.assign(Object.create(engine.transactions), {
      decide: async (request: DecideRequest) => {
        scenario.onDecide?.(request.state ?? "");
        const result = await engine.transactions.decide(request);
        scenario.onDecided?.(request.state ?? "");
        return result;
      },
      explain: (request: { readonly txnId: string }) => engine.transactions.explain(request),
    }),
    keepAlive: async (request: KeepAliveRequest) => {
      scenario.onKeepAlive?.(request);
      return engine.keepAlive(request);
    },
    release: engine.release.bind(engine),
    status: engine.status.bind(engine),
  };
  await queues.enqueue({ queue: "in" }, Buffer.from("x"));
  const shared = { clock, directory, lockd: lockd as Partial<Lockd> as Lockd };
  const transaction = new CommandTransaction(shared);
  const { txnId } = transaction;
  const sentAt = clock.nowMs();
  const [delivery] = await queues.dequeue({
    queue: "in",
    owner: "w",
    waitSeconds: -1,
    visibilityTimeoutSeconds: 600,
    txnId,
    txnBound: true,
  });
  if (delivery === undefined) throw new Error("nothing to take");
  const lease = await engine.acquire({ key: "k", owner: "w", txnId, ttlSeconds: 60 });
  if (scenario.recordsKey) {
    const unchanged = await engine.acquire({ key: "u", owner: "w", txnId, ttlSeconds: 60 });
    for (const one of [lease, unchanged]) {
      await appendFile(transaction.keysFile, keyLine({ ...one, ttlSeconds: 60 }));
    }
  }
  await engine.update(addressOf(lease), json({ n: 1 }));
  await queues.enqueue({ queue: "out", txnId }, Buffer.from("y"));
  const timing = { queues, clock, termGraceMs: 200 };
  const held = await FencedMessage.prepare(timing, delivery, sentAt, transaction);
  const work = (command: readonly string[]) =>
    new MessageWork(
      {
        command,
        directory,
        clock: watchClock,
        watchdog,
        commandEnvironment: () => process.env,
        linger: { ms: 600_000, graceMs: 200 },
        nackDelayMs: 4_000,
        maxDeliveries: 3,
        say: (text: string) => void output.push(text),
      },
      held,
    );
  const has = async (queue: string): Promise<boolean> =>
    (await queues.stats({ queue })).pendingCandidates > 0;
  const isFree = async (): Promise<boolean> => {
    const all = await Promise.all(["k", "u"].map((key) => engine.status({ key })));
    return all.every(({ held }) => !held);
  };
  const version = async (): Promise<unknown> =>
    (await engine.get({ key: "k", public: true })).version;
  return { scenario, engine, engineClock, transaction, lease, work, has, isFree, version };
}

const exits = (code: number) => ["sh", "-c", `exit ${code}`];

async function expectNothing(fixture: Awaited<ReturnType<typeof begin>>): Promise<void> {
  expect([await fixture.version(), await fixture.isFree()]).toEqual([0, true]);
  const { txnId } = fixture.transaction;
  expect((await fixture.engine.transactions.explain({ txnId })).state).toBe("rollback");
  expect(await fixture.has("out")).toBe(false);
}

test("exit code 0 commits the key, the sent message and the ack", async () => {
  const fixture = await begin();
  await fixture.work(exits(0)).done;
  expect([await fixture.version(), await fixture.isFree()]).toEqual([1, true]);
  expect([await fixture.has("in"), await fixture.has("out"), output]).toEqual([false, true, []]);
  expect(readdirSync(directory)).toEqual([]);
});

test.each([
  [75, 0],
  [3, 1],
])("exit code %i rolls back and delays; failures counted: %i", async (code, failureAttempts) => {
  const fixture = await begin();
  await fixture.work(exits(code)).done;
  await expectNothing(fixture);
  const taking = { queue: "in", owner: "w", waitSeconds: -1 };
  await expect(fixture.engine.queues.dequeue(taking)).rejects.toMatchObject({ code: "waiting" });
  await fixture.engineClock.advance(5_000);
  const [again] = await fixture.engine.queues.dequeue(taking);
  expect(again).toMatchObject({ attempts: 2, failureAttempts });
});

test("a commit whose response is lost is sent again", async () => {
  let lost = 0;
  const fixture = await begin({
    onDecided: (state) => {
      if (state !== "commit" || lost > 0) return;
      lost += 1;
      throw new LockdTransportError("transport", "cut", { outcomeUnknown: true });
    },
  });
  await fixture.work(exits(0)).done;
  expect([lost, output, await fixture.version()]).toEqual([1, [], 1]);
});

test("a commit of unknown outcome is reported and not rolled back", async () => {
  const requests: string[] = [];
  const fixture = await begin({
    onDecide: (state) => {
      requests.push(state);
      fixture.scenario.aheadMs += 10_000;
      throw new LockdTransportError("transport", "no route", { outcomeUnknown: true });
    },
  });
  await fixture.work(exits(0)).done;
  expect(output.join()).toContain(`lockd txn replay ${fixture.transaction.txnId}`);
  expect(new Set(requests)).toEqual(new Set(["commit"]));
});

test.each([true, false])(
  "an outside rollback is reported, and requeues (%s)",
  async (recordsKey) => {
    const fixture = await begin({ recordsKey });
    const { txnId } = fixture.transaction;
    await fixture.engine.transactions.decide({ txnId, state: "rollback" });
    await fixture.work(exits(0)).done;
    expect(output).toEqual([
      expect.stringMatching(
        /nothing of it is committed, and it comes again unless it expires: .* was rolled back before/,
      ),
    ]);
    await expectNothing(fixture);
    expect(await fixture.has("in")).toBe(true);
  },
);

const committed = /: its command has committed transaction [0-9a-v]+: it is gone, and what was/;
const rolledBack =
  /: transaction [0-9a-v]+ was rolled back before, by its .*: it comes again unless it expires$/;

test.each([
  ["commit", 3, committed],
  ["commit", 75, committed],
  ["rollback", 3, rolledBack],
  ["rollback", 75, rolledBack],
])("a %s by the command, then exit code %i, is reported", async (state, code, text) => {
  const fixture = await begin();
  const { txnId } = fixture.transaction;
  await fixture.engine.transactions.decide({ txnId, state });
  await fixture.work(exits(code)).done;
  const failed = code === 3 ? [expect.stringContaining("exit status 3 (attempt 1)")] : [];
  expect(output).toEqual([...failed, expect.stringMatching(text)]);
  if (state === "rollback") await expectNothing(fixture);
  else expect([await fixture.version(), await fixture.isFree()]).toEqual([1, true]);
  expect(await fixture.has("in")).toBe(state === "rollback");
});

test("a commit by a command that is stopped later is reported", async () => {
  const fixture = await begin({ recordsKey: false });
  const { txnId } = fixture.transaction;
  await fixture.engine.transactions.decide({ txnId, state: "commit" });
  const line = keyLine({ ...fixture.lease, key: "other", ttlSeconds: 3 });
  await appendFile(fixture.transaction.keysFile, line);
  await fixture.work(["sleep", "60"]).done;
  // On a busy machine the command has to be killed. Only then may it also outlast the lease.
  const isKilled = output.some((text) => text.endsWith("in time; killed"));
  const ofKill = /in time; killed$|is lost while the command still runs/;
  const [stopped, calls, ...more] = output.filter((text) => !(isKilled && ofKill.test(text)));
  expect([stopped, calls, more]).toEqual([
    expect.stringMatching(/is gone; stopping the command/),
    expect.stringMatching(/its command has committed transaction [0-9a-v]+: it is gone/),
    [],
  ]);
});

test("an outside commit counts as success, without a warning", async () => {
  const fixture = await begin();
  const { txnId } = fixture.transaction;
  await fixture.engine.transactions.decide({ txnId, state: "commit" });
  await fixture.work(exits(0)).done;
  expect([await fixture.version(), await fixture.has("in"), output]).toEqual([1, false, []]);
  expect(await fixture.isFree()).toBe(true);
});

test("a key that is gone when the command is done: nothing is committed", async () => {
  const fixture = await begin({
    onKeepAlive: () => {
      throw failure("lease_expired", "gone");
    },
  });
  await fixture.work(exits(0)).done;
  expect(output.join()).toMatch(/nothing of it is committed.*lease of k, acquired/);
  await expectNothing(fixture);
});

test("a renewal of a key without a response is reported as a definite rollback", async () => {
  const fixture = await begin({
    onKeepAlive: () => {
      throw new LockdTransportError("transport", "cut", { outcomeUnknown: true });
    },
  });
  await fixture.work(exits(0)).done;
  expect(output.join()).toMatch(/nothing of it is committed.*could not be renewed.*cut/);
  await expectNothing(fixture);
});

test("losing a key stops the command, even one that ignores SIGTERM", async () => {
  const onKeepAlive = vi.fn(() => {
    throw failure("lease_expired", "gone");
  });
  const fixture = await begin({ onKeepAlive });
  const line = keyLine({ ...fixture.lease, leaseId: "short", key: "other", ttlSeconds: 3 });
  await appendFile(fixture.transaction.keysFile, line);
  await fixture.work(["sh", "-c", "trap '' TERM; while :; do sleep 0.1; done"]).done;
  expect(onKeepAlive).toHaveBeenCalledTimes(1);
  expect(output).toEqual([
    expect.stringMatching(/lease of other.*is gone; stopping the command/),
    expect.stringMatching(/did not stop in time; killed/),
  ]);
  await expectNothing(fixture);
});

test("a cancelled command commits nothing, whatever its exit code", async () => {
  const fixture = await begin();
  const mark = path.join(directory, "started");
  const script = `exec 2>/dev/null; trap 'exit 0' TERM; touch ${mark}; while :; do sleep 0.1; done`;
  const work = fixture.work(["sh", "-c", script]);
  await until(() => existsSync(mark));
  work.stop();
  await work.done;
  rmSync(mark);
  await expectNothing(fixture);
});
