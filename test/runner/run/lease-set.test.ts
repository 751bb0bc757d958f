/** A command that holds several leases is bound by the one that expires first. */
import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { apiErrorOf, LockdTransportError } from "../../../src/api/errors.ts";
import { UsageError } from "../../../src/api/usage-error.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { runKeys, runOptionsOf } from "../../../src/cli/run/run-options.ts";
import { requestLease } from "../../../src/client/leases/acquire.ts";
import { leaseHost, leaseTiming, RunClock } from "../../../src/runner/fencing/deadlines.ts";
import { acquireKeys, inLockOrder } from "../../../src/runner/run/acquire-keys.ts";
import { LeaseSet } from "../../../src/runner/run/lease-set.ts";
import { CommandTransaction } from "../../../src/runner/txn/command-transaction.ts";
import { ProbedLockd } from "../../support/probed-lockd.ts";
import { testEngine } from "../../support/test-engine.ts";

const fields = { owner: "w", ttlSeconds: 30, blockSeconds: -1 };
const timing = leaseTiming(30, undefined);
const noSignal = new AbortController().signal;

async function held(requested = timing) {
  const { engine, clock } = testEngine();
  const lockd = new ProbedLockd(engine);
  const steadyMs = () => clock.monotonicMs();
  const runClock = new RunClock({ steadyMs, bootMs: undefined, wallMs: () => clock.wallMs() });
  const leases = new LeaseSet(runClock, requested);
  const sentAt = runClock.nowMs();
  for (const key of inLockOrder(runKeys({ key: "b" }, ["a"]))) {
    leases.add(await requestLease(leaseHost(lockd, runClock), { ...fields, ...key }, {}));
    await clock.advance(1_000);
  }
  return { lockd, clock, runClock, sentAt, leases };
}

test("keys are acquired in a fixed order", async () => {
  const { leases } = await held();
  expect(leases.names).toBe("a, b");
  const alone = inLockOrder(runKeys({ key: "b" }, []));
  expect(alone).toEqual([{ key: "b" }]);
  const order = inLockOrder(runKeys({ key: "z" }, ["n:a", "M"]));
  expect(order.map(({ namespace, key }) => [namespace, key])).toEqual([
    [undefined, "M"],
    [undefined, "z"],
    ["n", "a"],
  ]);
  for (const also of [["b"], [" b "], ["default:b"], [":x"], [""], ["x@"], ["@us"]]) {
    expect(() => inLockOrder(runKeys({ key: "b" }, also))).toThrow(UsageError);
  }
});

test("slots are taken where their keys come in the order, and are not named again", () => {
  const order = inLockOrder(runKeys({ key: "b" }, ["c", "b-a", "b", "b/4"], "3"));
  expect(order.map(({ key, slots }) => slots ?? key)).toEqual(["b", "b-a", 3, "b/4", "c"]);
  expect(() => runKeys({ key: "b" }, ["B/3"], "3")).toThrow("one of the slots");
  for (const slots of ["0", "", "1.5", "10001"]) {
    expect(() => runKeys({ key: "b" }, [], slots)).toThrow("from 1 to 10000");
  }
});

test.each([{ limit: "0" }, { "at-most-once-per": "daily" }, { "conflict-exit-code": "256" }])(
  "a run with %j is refused",
  (wrong) =>
    expect(() => runOptionsOf({ ttl: "30s", "commit-on": "0", ...wrong })).toThrow(UsageError),
);

test("the earliest deadline counts, measured from the oldest request", async () => {
  const { leases, sentAt, runClock, lockd } = await held();
  await leases.measureTtl(noSignal);
  const { hold } = leases;
  expect(hold.sentAt).toBe(sentAt);
  expect(hold.sureUntil).toBeLessThanOrEqual(sentAt + 29_000);
  expect(lockd.requests("keepAlive")).toEqual([]);
  const renewed = await leases.renew(noSignal);
  expect(renewed.sentAt).toBe(runClock.nowMs());
  expect(renewed.sureUntil).toBeGreaterThan(hold.sureUntil);
});

test("a lease granted long ago is renewed before it is relied on", async () => {
  const { leases, lockd, clock } = await held();
  await clock.advance(8_500);
  await leases.measureTtl(noSignal);
  expect(lockd.requests("keepAlive").map(({ key }) => key)).toEqual(["a"]);
});

test("the shortest TTL granted applies to all keys", async () => {
  const { leases } = await held(leaseTiming(60, undefined));
  await leases.measureTtl(noSignal);
  expect(leases.timing.ttlSeconds).toBeLessThanOrEqual(30);
});

test("a lease that is gone right after its grant is not blamed on max-ttl alone", async () => {
  const { lockd, runClock: clock } = await held();
  const transaction = new CommandTransaction({ lockd, clock, directory: tmpdir() });
  lockd.next("status", () => lockd.status({ key: "free" }));
  const run = { lockd, clock, transaction, timing, acquire: fields, closeTimeoutMs: 1_000 };
  const report = await acquireKeys(
    { ...run, sortedKeys: [{ key: "c" }], reportWait: (acquiring) => acquiring },
    clock.nowMs(),
    noSignal,
  ).then(() => undefined, failureReport);
  expect(report?.text).toMatch(/self_fenced: .*lasts 0s.*released or lost.*\nnext: .*server's log/);
});

test.each([" C ", "default/c"])("c beside %j is refused, and released", async (spelling) => {
  const { lockd, runClock: clock } = await held();
  const transaction = new CommandTransaction({ lockd, clock, directory: tmpdir() });
  const run = { lockd, clock, transaction, timing, acquire: fields, closeTimeoutMs: 1_000 };
  const sortedKeys = inLockOrder(runKeys({ key: "c" }, ["cc", spelling]));
  await expect(
    acquireKeys(
      { ...run, sortedKeys, reportWait: (acquiring) => acquiring },
      clock.nowMs(),
      noSignal,
    ),
  ).rejects.toThrow("named twice");
  await expect(lockd.acquire({ key: "c", owner: "next", blockSeconds: -1 })).resolves.toBeDefined();
});

test("one failed renewal fails all, and a permanent error takes precedence", async () => {
  const { leases, lockd } = await held();
  const cut = new LockdTransportError("transport", "cut");
  lockd.fail("keepAlive", cut);
  await expect(leases.renew(noSignal)).rejects.toBe(cut);
  const gone = apiErrorOf("lease_required", "gone", { status: 403 });
  lockd.fail("keepAlive", cut).fail("keepAlive", gone);
  await expect(leases.renew(noSignal)).rejects.toBe(gone);
});

test("the times of a run are rounded up to whole seconds", () => {
  const { acquire } = runOptionsOf({ ttl: "3500ms", "commit-on": "0", wait: "0.2" });
  expect(acquire).toEqual({ ttlSeconds: 4, blockSeconds: 1 });
});
