/** What becomes of a run's transaction when its command has ended; over an engine in memory. */

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { exitCodes } from "../../../src/api/error-registry.ts";
import { apiErrorOf, LockdTransportError } from "../../../src/api/errors.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import type { DecideRequest, ExplainRequest } from "../../../src/api/transactions.ts";
import { leaseTiming, RunClock } from "../../../src/runner/fencing/deadlines.ts";
import type { SupervisionResult } from "../../../src/runner/fencing/supervisor.ts";
import { concludeRun } from "../../../src/runner/run/conclude-run.ts";
import { LeaseSet } from "../../../src/runner/run/lease-set.ts";
import { CommandTransaction } from "../../../src/runner/txn/command-transaction.ts";
import { entryLine } from "../../../src/runner/txn/keys-file.ts";
import { addressOf, json } from "../../conformance/lockd-suite.ts";
import { testEngine } from "../../support/test-engine.ts";
import { grantOf } from "./grants.ts";

let directory: string;
let output: string[];
beforeAll(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-conclude-"));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));
beforeEach(() => {
  output = [];
});

const noResponse = new LockdTransportError("transport", "cut", { outcomeUnknown: true });

/** A key that was changed, and a message that was sent, under the lease of a run. */
async function begin(onDecide: (state: string, run: () => Promise<unknown>) => Promise<unknown>) {
  const { engine, clock: engineClock } = testEngine();
  let aheadMs = 0;
  const steadyMs = () => Number(process.hrtime.bigint()) / 1e6 + aheadMs;
  const clock = new RunClock({ steadyMs, bootMs: undefined });
  const transactions = Object.assign(Object.create(engine.transactions), {
    explain: engine.transactions.explain.bind(engine.transactions),
    decide: (request: DecideRequest) =>
      onDecide(request.state ?? "", () => engine.transactions.decide(request)),
  });
  const lockd = {
    transactions,
    keepAlive: engine.keepAlive.bind(engine),
    release: engine.release.bind(engine),
    status: engine.status.bind(engine),
  };
  const shared = { clock, directory, lockd: lockd as Partial<Lockd> as Lockd };
  const transaction = new CommandTransaction(shared);
  const { txnId } = transaction;
  const sentAt = clock.nowMs();
  const lease = await engine.acquire({ key: "k", owner: "w", txnId, ttlSeconds: 30 });
  await engine.update(addressOf(lease), json({ n: 1 }));
  await engine.queues.enqueue({ queue: "out", txnId }, Buffer.from("x"));
  const leases = new LeaseSet(clock, leaseTiming(30, undefined));
  const grant = grantOf(shared, lease, sentAt);
  leases.add(grant);
  transaction.addLease(grant.lease);
  const supervised: SupervisionResult = {
    exitCode: 0,
    stopped: undefined,
    sureUntil: sentAt + 29_000,
  };
  const conclude = (overrides: Partial<SupervisionResult> = {}): Promise<number> =>
    concludeRun(
      {
        transaction,
        leases,
        clock,
        closeTimeoutMs: 5_000,
        commits: (code) => code === 0,
        say: (text) => void output.push(text),
      },
      { ...supervised, ...overrides },
    );
  const isCommitted = async (): Promise<readonly [boolean, boolean]> => [
    (await engine.get({ key: "k", public: true })).exists,
    (await engine.queues.stats({ queue: "out" })).pendingCandidates > 0,
  ];
  const held = async (): Promise<boolean> => (await engine.status({ key: "k" })).held;
  const skip = (ms: number): void => {
    aheadMs += ms;
  };
  return {
    conclude,
    isCommitted,
    held,
    skip,
    engine,
    engineClock,
    txnId,
    lockd,
    transaction,
    lease,
  };
}

test("one decision commits all, and one rolls all back", async () => {
  for (const exitCode of [0, 3]) {
    const requests: string[] = [];
    const fixture = await begin((state, decide) => {
      requests.push(state);
      return decide();
    });
    expect(await fixture.conclude({ exitCode })).toBe(exitCode);
    const all = exitCode === 0;
    expect([await fixture.isCommitted(), await fixture.held(), output]).toEqual([
      [all, all],
      false,
      [],
    ]);
    expect(requests).toEqual([all ? "commit" : "rollback"]);
  }
});

test("a commit whose response is lost is sent again", async () => {
  let lost = 0;
  const fixture = await begin(async (_state, decide) => {
    const result = await decide();
    lost += 1;
    if (lost === 1) throw noResponse;
    return result;
  });
  expect([await fixture.conclude(), output, lost]).toEqual([0, [], 2]);
  expect(await fixture.isCommitted()).toEqual([true, true]);
});

test.each([
  ["it came through", true],
  ["it did not", false],
])("a rollback settles a commit that never gets a response: %s", async (_how, arrives) => {
  const fixture = await begin(async (state, decide) => {
    if (state === "rollback") return decide();
    if (arrives) await decide();
    fixture.skip(29_000);
    throw noResponse;
  });
  const code = await fixture.conclude();
  expect(await fixture.isCommitted()).toEqual([arrives, arrives]);
  expect(code).toBe(arrives ? exitCodes.leaseLost : exitCodes.unavailable);
  const text = arrives ? /its changes are committed, but the lease may/ : /nothing that it changed/;
  expect(output).toEqual([expect.stringMatching(text)]);
});

test("an unknown outcome is reported with the id to look it up", async () => {
  const fixture = await begin(async () => {
    fixture.skip(10_000);
    throw noResponse;
  });
  expect(await fixture.conclude()).toBe(exitCodes.unavailable);
  expect(output).toEqual([expect.stringContaining(`lockd txn replay ${fixture.txnId}`)]);
});

test("a refusal after a lost response is not reported as a rollback", async () => {
  const refusal = apiErrorOf("txn_conflict", "is over islands here", { status: 409 });
  let commits = 0;
  const fixture = await begin(async (state, decide) => {
    if (state === "rollback") return decide();
    commits += 1;
    if (commits > 1) throw refusal;
    await decide();
    throw noResponse;
  });
  expect([await fixture.conclude(), output]).toEqual([0, []]);
});

test("a release that may have committed is not undone by a second one", async () => {
  const fixture = await begin(async () => {
    throw apiErrorOf("namespace_forbidden", "may only write", { status: 403 });
  });
  const { release } = fixture.lockd;
  fixture.lockd.release = async (request) => {
    const released = await release(request);
    if (request.rollback !== true) throw noResponse;
    return released;
  };
  expect(await fixture.conclude()).toBe(exitCodes.unavailable);
  expect(await fixture.isCommitted()).toEqual([true, true]);
  expect(output).toEqual([expect.stringContaining("it is unknown whether")]);
});

test("a lost lease commits nothing, and the run says so", async () => {
  const fixture = await begin((_state, decide) => decide());
  expect(await fixture.conclude({ stopped: "lease_lost" })).toBe(exitCodes.leaseLost);
  expect(await fixture.isCommitted()).toEqual([false, false]);
  expect(output).toEqual([
    expect.stringContaining("nothing that it changed in lockd is committed"),
  ]);
});

test("nothing is committed when another consumer has one of its messages", async () => {
  const fixture = await begin((_state, decide) => decide());
  const { engine, engineClock, txnId } = fixture;
  await engine.queues.enqueue({ queue: "in" }, Buffer.from("y"));
  const take = { queue: "in", owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 20 };
  await engine.queues.dequeue({ ...take, txnId, txnBound: true });
  await engineClock.advance(21_000);
  await engine.queues.dequeue(take);
  expect(await fixture.conclude()).toBe(exitCodes.conflict);
  expect(await fixture.isCommitted()).toEqual([false, false]);
});

test("a client that may not decide transactions commits by releasing its key", async () => {
  const fixture = await begin(async () => {
    throw apiErrorOf("namespace_forbidden", "no", { status: 403 });
  });
  expect([await fixture.conclude(), output]).toEqual([0, []]);
  expect([await fixture.isCommitted(), await fixture.held()]).toEqual([[true, true], false]);
});

describe.each(["decision", "release"])("a run that commits by a %s", (way) => {
  /** With `isLost`, the run's calls reach a store that has nothing of it. */
  async function ending(isLost: boolean) {
    const fixture = await begin((_state, decide) => decide());
    const { lockd } = fixture;
    const { engine } = isLost ? testEngine() : fixture;
    const refusal = apiErrorOf("namespace_forbidden", "may only write", { status: 403 });
    lockd.release = (request) => engine.release(request);
    lockd.transactions.explain = (request: ExplainRequest) => engine.transactions.explain(request);
    lockd.transactions.decide = (request: DecideRequest) =>
      way === "release" ? Promise.reject(refusal) : engine.transactions.decide(request);
    return fixture;
  }

  test("fails if the store has lost its lease", async () => {
    const { conclude } = await ending(true);
    expect(await conclude()).toBe(exitCodes.conflict);
    expect(output).toEqual([expect.stringContaining("the store lost it")]);
  });

  test("does not miss a lease that its command has released", async () => {
    const { conclude, transaction, lease } = await ending(true);
    writeFileSync(transaction.keysFile, entryLine({ released: lease.leaseId }));
    await transaction.nested.stop();
    expect([await conclude(), output]).toEqual([0, []]);
  });

  test("succeeds if its command has committed", async () => {
    const { conclude, engine, txnId } = await ending(false);
    await engine.transactions.decide({ txnId, state: "commit" });
    expect([await conclude(), output]).toEqual([0, []]);
  });

  test("fails after a rollback that its command has not recorded", async () => {
    const { conclude, engine, txnId } = await ending(false);
    await engine.transactions.decide({ txnId, state: "rollback" });
    expect(await conclude()).toBe(exitCodes.conflict);
    expect(output).toEqual([expect.stringContaining("nothing that it changed in lockd")]);
  });
});
