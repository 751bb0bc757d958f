/** Metrics of transactions and the sweeper: what they count. Their names: metric-list.test.ts. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { LockdMetrics } from "../../../../src/features/telemetry/server/lockd-metrics.ts";
import {
  type RunningMetrics,
  startMetrics,
} from "../../../../src/features/telemetry/server/metrics-server.ts";
import { MachineLoadSampler } from "../../../../src/platform/machine-load.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";
import { CallsInFlight } from "../../../../src/server/protection/calls-in-flight.ts";
import { type TestEngine, testEngine } from "../../../support/test-engine.ts";

const machine = new MachineLoadSampler();
let parts: TestEngine;
let metrics: RunningMetrics;
beforeAll(async () => {
  const counted = new LockdMetrics({ defaultNamespace: "default", version: "1", profiling: false });
  parts = testEngine({ meter: counted.engineMeter, transactions: { backendHash: "here" } });
  metrics = await startMetrics({
    metrics: counted,
    lockd: () => parts.engine,
    listener: { proto: "tcp", host: "127.0.0.1", port: 0 },
    telemetry: silentTelemetry,
    ready: () => true,
    indexBacklog: () => [],
    inFlight: new CallsInFlight(),
    sampleMachine: () => machine.sample(),
  });
});
afterAll(async () => {
  await metrics.stop();
  await parts.engine.close();
});

async function scrape(accept = "text/plain"): Promise<string> {
  return (await fetch(`${metrics.endpoint}/metrics`, { headers: { accept } })).text();
}

test("events are counted under the expected labels", async () => {
  const { engine, clock } = parts;
  const txnId = "000000000000000000v0";
  for (const key of ["a", "b"]) {
    const lease = await engine.acquire({ key, owner: "w", txnId, ttlSeconds: 20 });
    await engine.update({ ...lease, key }, Buffer.from("{}"));
  }
  await engine.transactions.decide({ txnId, state: "commit" });
  await engine.transactions.replay({ txnId });
  const foreign = [{ namespace: "default", key: "far", backendHash: "elsewhere" }];
  const other = "000000000000000001v0";
  const far = engine.transactions.decide({
    txnId: other,
    state: "rollback",
    participants: foreign,
  });
  await expect(far).rejects.toMatchObject({ code: "txn_fanout_failed" });
  await clock.advance(25 * 3600 * 1000);
  await engine.sweep({ opsMax: 1_000, signal: undefined });
  await clock.advance(1);
  const text = await scrape();
  const lines = new Set(text.split("\n"));
  const has = (line: string) => expect([...lines].filter((one) => one === line)).toEqual([line]);
  has('lockd_txn_decisions_recorded_total{lockd_txn_state="pending"} 2');
  has('lockd_txn_decisions_recorded_total{lockd_txn_state="commit"} 1');
  has('lockd_txn_decisions_recorded_total{lockd_txn_state="rollback"} 1');
  has('lockd_txn_apply_applied_total{lockd_txn_state="commit"} 2');
  has('lockd_txn_decide_duration_ms_milliseconds_count{lockd_txn_state="commit"} 1');
  has('lockd_txn_tc_decide_duration_ms_milliseconds_count{lockd_txn_state="commit"} 1');
  has('lockd_txn_tc_decide_duration_ms_milliseconds_bucket{le="30000",lockd_txn_state="commit"} 1');
  has('lockd_txn_replay_duration_ms_milliseconds_count{lockd_txn_state="commit"} 1');
  has('lockd_txn_abandoned_total{lockd_txn_state="rollback"} 1');
  has('lockd_txn_decision_marker_deleted_total{lockd_txn_sweep_mode="idle"} 1');
  has('lockd_sweeper_idle_run_total{lockd_sweeper_result="complete"} 1');
  has("lockd_txn_pending 0");
  has("lockd_txn_stuck 0");
  const labels = 'lockd_txn_state="rollback",lockd_txn_backend_hash="elsewhere"';
  expect(text).toContain(
    `lockd_txn_fanout_failed_total{${labels},lockd_txn_fanout_reason="no_endpoint"}`,
  );
  const counted = 'lockd_txn_apply_applied_total{lockd_txn_state="commit"} 2';
  const open = await scrape("application/openmetrics-text");
  expect(open).toContain(`${counted}\n`);
  expect(open).toMatch(/# EOF\n$/);
  // OpenMetrics names counter families differently; the Prometheus format keeps its names.
  expect(await scrape()).toContain(`${counted}\n`);
});

test("the age of the oldest prepared transaction is shown for its database", async () => {
  const { engine, clock } = parts;
  const decide = (txnId: string, state: string) =>
    engine.transactions.decide({ txnId, state, decider: "postgres:shop:5d1c" });
  const ids = ["00000000000000000p10", "00000000000000000p20"];
  for (const txnId of ids) {
    await engine.queues.enqueue({ queue: "mails", txnId }, Buffer.from("1"));
    await decide(txnId, "pending");
    await clock.advance(8_000);
  }
  const text = await scrape();
  const age = "lockd_txn_prepared_age_seconds{";
  expect(text).toContain(`${age}lockd_txn_waits_for="PostgreSQL shop"} 16\n`);
  expect(text).toContain("lockd_txn_stuck 1\n");
  for (const txnId of ids) await decide(txnId, "commit");
  expect(await scrape()).not.toContain(age);
});

test("label values beyond a thousand series of a metric are counted together", async () => {
  const counted = new LockdMetrics({ defaultNamespace: "default", version: "1", profiling: false });
  for (let at = 0; at < 1_003; at += 1) {
    counted.engineMeter.count("txn.fanout.attempts", ["commit", `island-${at}`]);
  }
  const { body } = await counted.text(false, async () => {});
  const lines = body.match(/^lockd_txn_fanout_attempts_total\{.*/gm);
  expect([lines?.length, lines?.at(-1)]).toEqual([1_001, expect.stringMatching(/"_other"\} 3$/)]);
});
