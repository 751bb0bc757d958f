/** The metrics listener: metric names, counted calls, health checks for orchestrators. */
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { ServedLockd } from "../../../../src/api/lockd.ts";
import type { Engine } from "../../../../src/engine/engine.ts";
import {
  LabelValues,
  LockdMetrics,
} from "../../../../src/features/telemetry/server/lockd-metrics.ts";
import { callMeters } from "../../../../src/features/telemetry/server/metered-calls.ts";
import {
  type RunningMetrics,
  startMetrics,
} from "../../../../src/features/telemetry/server/metrics-server.ts";
import { MachineLoadSampler } from "../../../../src/platform/machine-load.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";
import { CallsInFlight } from "../../../../src/server/protection/calls-in-flight.ts";
import { watchedLockd } from "../../../../src/server/protection/watched-calls.ts";
import type { ScriptedStore } from "../../../support/scripted-store.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { until } from "../../../support/until.ts";

let engine: Engine;
let lockd: ServedLockd;
let store: ScriptedStore;
let clock: ReturnType<typeof testEngine>["clock"];
let metrics: RunningMetrics;
let ready = false;
beforeAll(async () => {
  const counted = new LockdMetrics({
    defaultNamespace: "default",
    version: "1.2.3",
    profiling: true,
  });
  ({ engine, store, clock } = testEngine({ meter: counted.engineMeter }));
  const machine = new MachineLoadSampler();
  const inFlight = new CallsInFlight();
  metrics = await startMetrics({
    metrics: counted,
    lockd: () => engine,
    listener: { proto: "tcp", host: "127.0.0.1", port: 0 },
    telemetry: silentTelemetry,
    ready: () => ready,
    indexBacklog: () => [{ namespace: "billing", depth: 3, lagMs: 250 }],
    sampleMachine: () => machine.sample(),
    inFlight,
    certificates: () => ({
      serverEndsAtMs: 1.8e12,
      serverWarningMs: 0,
      caWarningMs: 0,
      caEndsAtMs: 2.1e12,
      deniedSerials: 3,
    }),
    encryption: () => ({ retiredKeysInUse: () => 2 }),
  });
  lockd = watchedLockd(engine, { inFlight, meters: callMeters(counted) });
});
afterAll(async () => {
  await metrics.stop();
  await engine.close();
});

async function scrape(accept = "text/plain"): Promise<Response> {
  return fetch(`${metrics.endpoint}/metrics`, { headers: { accept } });
}

/** The value of a series; labels in any order. */
async function value(name: string, labels: Readonly<Record<string, string>> = {}) {
  const text = await (await scrape()).text();
  const line = text.split("\n").find((one) => {
    const wanted = Object.entries(labels).every(([label, is]) => one.includes(`${label}="${is}"`));
    return wanted && (one.startsWith(`${name} `) || one.startsWith(`${name}{`));
  });
  return line === undefined ? undefined : Number(line.split(" ").at(-1));
}

test("lease calls are counted by result, kind and namespace, and left unchanged", async () => {
  const lease = await lockd.acquire({ namespace: "Billing", key: "k", owner: "me" });
  expect(lease.fencingToken).toBe(1);
  const rival = { namespace: "billing", key: "k", owner: "you", blockSeconds: -1 };
  const refused = lockd.acquire(rival);
  await expect(refused).rejects.toMatchObject({ code: "waiting" });
  const acquire = { lockd_namespace: "billing", lockd_lease_kind: "lock" };
  const total = "lockd_lease_acquire_total";
  expect(await value(total, { ...acquire, lockd_lease_result: "success" })).toBe(1);
  expect(await value(total, { ...acquire, lockd_lease_result: "error" })).toBe(1);
  expect(await value("lockd_lease_active", { lockd_lease_kind: "lock" })).toBe(1);
  expect(await value("lockd_lsf_lock_inflight")).toBe(0);
  await lockd.keepAlive(lease);
  await lockd.release(lease);
  expect(await value("lockd_lease_keepalive_total", acquire)).toBe(1);
  expect(await value("lockd_lease_release_total", acquire)).toBe(1);
  const count = "lockd_lease_release_duration_ms_milliseconds_count";
  expect(await value(count, acquire)).toBe(1);
  const bucket = "lockd_lease_release_duration_ms_milliseconds_bucket";
  expect(await value(bucket, { le: "30000" })).toBe(1);
  expect(await value("lockd_lease_active", { lockd_lease_kind: "lock" })).toBe(0);
  // Properties without a metric pass through: sub-interfaces, getters and methods alike.
  expect(lockd.observation).toBe(engine.observation);
  expect(lockd.liveLeases()).toBe(0);
  expect((await lockd.status({ namespace: "billing", key: "k" })).held).toBe(false);
});

test("queues: messages, bytes, dequeued and streamed deliveries, and their leases", async () => {
  const at = { namespace: "mail", queue: "Out" };
  const labels = { lockd_namespace: "mail", lockd_queue: "out" };
  for (const text of ["one", "three"]) await lockd.queues.enqueue(at, Buffer.from(text));
  expect(await value("lockd_queue_enqueue_total", labels)).toBe(2);
  expect(await value("lockd_queue_enqueue_bytes_total", labels)).toBe(8);
  expect(await value("lockd_queue_pending", labels)).toBe(2);
  const [first] = await lockd.queues.dequeue({ ...at, owner: "me", waitSeconds: -1 });
  const stream = await lockd.queues.subscribe({ ...at, owner: "me", pageSize: 1 });
  expect(await value("lockd_lsf_queue_inflight", { lockd_queue_kind: "consumer" })).toBe(1);
  for await (const delivery of stream) {
    await lockd.queues.ack(delivery);
    break;
  }
  await stream.close();
  expect(await value("lockd_lsf_queue_inflight", { lockd_queue_kind: "consumer" })).toBe(0);
  const delivered = { ...labels, lockd_queue_stateful: "false" };
  expect(await value("lockd_queue_dequeue_total", delivered)).toBe(2);
  expect(await value("lockd_queue_dequeue_bytes_total", delivered)).toBe(8);
  const lease = {
    lockd_namespace: "mail",
    lockd_lease_kind: "queue_message",
    lockd_lease_result: "success",
  };
  expect(await value("lockd_lease_acquire_total", lease)).toBe(2);
  expect(await value("lockd_lease_active", { lockd_lease_kind: "queue_message" })).toBe(1);
  await lockd.queues.nack({ ...first });
  expect(await value("lockd_lease_release_total", lease)).toBe(2);
});

test("consumers that wait at empty queues are counted", async () => {
  const at = { namespace: "idle", queue: "Empty" };
  const labels = { lockd_namespace: "idle", lockd_queue: "empty" };
  const over = new AbortController();
  const call = { signal: over.signal };
  const waits = ["a", "b"].map((owner) =>
    lockd.queues.dequeue({ ...at, owner, waitSeconds: 60 }, call),
  );
  await until(async () => expect(await value("lockd_queue_waiters", labels)).toBe(2));
  expect(await value("lockd_queue_consumers")).toBe(2);
  expect(await value("lockd_queue_pending", labels)).toBeUndefined();
  over.abort(new Error("enough"));
  for (const wait of waits) await expect(wait).rejects.toThrow("enough");
  await until(async () => expect(await value("lockd_queue_consumers")).toBe(0));
  expect(await value("lockd_queue_waiters", labels)).toBeUndefined();
  await lockd.queues.enqueue(at, Buffer.from("one"));
  expect(await value("lockd_queue_waiters", labels)).toBe(0);
  const [message] = await lockd.queues.dequeue({ ...at, owner: "a", waitSeconds: -1 });
  await lockd.queues.ack({ ...message });
});

test("a gauge keeps its value when its source cannot be read", async () => {
  const txnId = "dc2n19irpqc3go6bsp7g";
  const lease = await lockd.acquire({ namespace: "bank", key: "kept", owner: "me", txnId });
  await lockd.update(lease, Buffer.from("{}"));
  await lockd.queues.enqueue({ namespace: "bank", queue: "kept" }, Buffer.from("one"));
  const labels = { lockd_namespace: "bank", lockd_queue: "kept" };
  const looks = async () => [
    await value("lockd_lease_active", { lockd_lease_kind: "lock" }),
    await value("lockd_queue_pending", labels),
    await value("lockd_txn_pending"),
  ];
  expect(await looks()).toEqual([1, 1, 1]);
  const failing = () => Promise.reject(new StoreFailure("unavailable", "the store is away"));
  const spies = [
    vi.spyOn(store, "list").mockImplementation(failing),
    vi.spyOn(store, "scan").mockImplementation(failing),
  ];
  const { trouble } = await engine.observation.overview({ limit: 0 });
  expect(trouble.map(({ part }) => part)).toContain("transactions");
  expect(await looks()).toEqual([1, 1, 1]);
  for (const spy of spies) spy.mockRestore();
  await lockd.transactions.decide({ txnId, state: "rollback" });
  expect(await looks()).toEqual([0, 1, 0]);
});

test("attachments: calls, bytes and items, and errors without either", async () => {
  const lease = await lockd.acquire({ namespace: "files", key: "k", owner: "me" });
  await lockd.attachments.attach({ ...lease, name: "a" }, Buffer.from("12345"));
  await lockd.attachments.list(lease);
  const { body } = await lockd.attachments.retrieve({ ...lease, name: "a" });
  if (!(body instanceof Uint8Array)) await body.close();
  const gone = lockd.attachments.retrieve({ ...lease, name: "b" });
  await expect(gone).rejects.toMatchObject({ code: "attachment_not_found" });
  await lockd.attachments.deleteAll(lease);
  const [good, bad] = ["success", "error"].map((result) => ({
    lockd_namespace: "files",
    lockd_attachment_result: result,
  }));
  expect(await value("lockd_attachments_attach_bytes_total", good)).toBe(5);
  expect(await value("lockd_attachments_retrieve_bytes_total", good)).toBe(5);
  expect(await value("lockd_attachments_retrieve_total", bad)).toBe(1);
  expect(await value("lockd_attachments_list_items_sum", good)).toBe(1);
  expect(await value("lockd_attachments_delete_all_items_sum", good)).toBe(1);
});

test("transactions: decisions are counted by outcome", async () => {
  const txnId = "dc2n19irpqc3go6bsp70";
  for (const key of ["a", "b"]) {
    const lease = await lockd.acquire({ namespace: "bank", key, owner: "me", txnId });
    await lockd.update(lease, Buffer.from("{}"));
  }
  expect(await value("lockd_txn_pending")).toBe(1);
  await lockd.transactions.decide({ txnId, state: "commit" });
  const commit = { lockd_txn_state: "commit" };
  expect(await value("lockd_txn_decisions_recorded_total", commit)).toBe(1);
  expect(await value("lockd_txn_apply_applied_total", commit)).toBe(2);
  const requested = "lockd_txn_tc_decide_duration_ms_milliseconds_count";
  expect(await value(requested, commit)).toBe(1);
  expect(await value("lockd_txn_pending")).toBe(0);
});

test("index and machine gauges are sampled at each scrape", async () => {
  const billing = { lockd_namespace: "billing" };
  expect(await value("lockd_index_queue_depth", billing)).toBe(3);
  expect(await value("lockd_index_queue_lag_ms_milliseconds", billing)).toBe(250);
  expect(await value("lockd_lsf_memory_percent")).toBeGreaterThan(1);
  const minute = { lockd_load_window: "1" };
  expect(await value("lockd_lsf_load_baseline", minute)).toBeGreaterThan(0);
});

test("the ends of certificates, the denylist and the store's keys are gauges", async () => {
  const expiry = "lockd_certificate_expiry_timestamp_seconds";
  expect(await value(expiry, { lockd_certificate_kind: "server" })).toBe(1.8e9);
  expect(await value(expiry, { lockd_certificate_kind: "ca" })).toBe(2.1e9);
  expect(await value("lockd_denylist_serials")).toBe(3);
  expect(await value("lockd_storage_encrypted")).toBe(1);
  expect(await value("lockd_storage_retired_keys")).toBe(2);
});

test("target_info, runtime metrics, and both formats", async () => {
  expect(await value("target_info", { service_name: "lockd", service_version: "1.2.3" })).toBe(1);
  expect(await value("lockd_lsf_rss_bytes")).toBeGreaterThan(1e6);
  expect(await value("process_cpu_seconds_total")).toBeGreaterThan(0);
  const [plain, open] = await Promise.all([scrape(), scrape("application/openmetrics-text")]);
  expect(plain.headers.get("content-type")).toMatch(/^text\/plain/);
  expect(await plain.text()).not.toContain("# EOF");
  expect(open.headers.get("content-type")).toMatch(/^application\/openmetrics-text/);
  expect(await open.text()).toMatch(/# EOF\n$/);
});

test("health: ready while the server listens and does not drain", async () => {
  const status = async (path: string) => (await fetch(metrics.endpoint + path)).status;
  expect([await status("/healthz"), await status("/readyz")]).toEqual([200, 503]);
  ready = true;
  expect([await status("/healthz"), await status("/readyz"), await status("/")]).toEqual([
    200, 200, 404,
  ]);
  ready = false;
  expect([await status("/healthz"), await status("/readyz")]).toEqual([200, 503]);
});

test("a label has a thousand values, and as many again for namespaces with few queues", () => {
  const values = new LabelValues();
  for (let n = 0; n < 1_000; n += 1) expect(values.of(`n${n}`, "default")).toBe(`n${n}`);
  expect(values.of("one-more", "default")).toBe("_other");
  expect(values.of("N7 ", "default")).toBe("n7");
  const pairs = new LabelValues();
  for (let n = 0; n < 1_010; n += 1) pairs.of(`q${n}`, "_none", "many");
  expect(pairs.of("q1000", "_none", "many")).toBe("_other");
  for (let n = 0; n < 1_000; n += 1) pairs.of(`q${n}`, "_none", `n${n % 40}`);
  expect(pairs.of("q1", "_none", "n1")).toBe("q1");
  expect(pairs.of("q1", "_none", "n2")).toBe("_other");
});

test("dead letters and the oldest message's age, also beyond the first 100 queues", async () => {
  for (let n = 0; n < 100; n += 1) {
    await engine.queues.enqueue({ namespace: "many", queue: `q${n}` }, Buffer.from("one"));
  }
  const at = { namespace: "many", queue: "z" };
  const labels = { lockd_namespace: "many", lockd_queue: "z" };
  await engine.queues.enqueue({ ...at, maxAttempts: 1 }, Buffer.from("dies"));
  expect(await value("lockd_queue_dead_letters", labels)).toBe(0);
  // The queue is known from the store alone, as after a restart.
  expect(await value("lockd_queue_enqueue_total", labels)).toBe(0);
  const [message] = await engine.queues.dequeue({ ...at, owner: "me", waitSeconds: -1 });
  await engine.queues.nack({ ...message });
  await engine.queues.enqueue(at, Buffer.from("waits"));
  await clock.advance(7_000);
  expect(await value("lockd_queue_dead_letters", labels)).toBe(1);
  expect(await value("lockd_queue_oldest_age_seconds", labels)).toBe(7);
  expect(await value("lockd_queue_truncated")).toBe(0);
});

test("retries are a part of the delayed messages, and not of the pending ones", async () => {
  const at = { namespace: "hooks", queue: "q" };
  const labels = { lockd_namespace: "hooks", lockd_queue: "q" };
  await engine.queues.enqueue({ ...at, delaySeconds: 600 }, Buffer.from("planned"));
  await engine.queues.enqueue(at, Buffer.from("fails"));
  const [message] = await engine.queues.dequeue({ ...at, owner: "me", waitSeconds: -1 });
  await engine.queues.nack({ ...message, delaySeconds: 600 });
  expect(await value("lockd_queue_delayed", labels)).toBe(2);
  expect(await value("lockd_queue_retrying", labels)).toBe(1);
  expect(await value("lockd_queue_pending", labels)).toBe(0);
});

test("a thousand queues of one namespace leave the others their gauges and counters", async () => {
  for (let n = 0; n < 1_010; n += 1) {
    await lockd.queues.enqueue({ namespace: "team-a", queue: `reply-${n}` }, Buffer.from("one"));
  }
  await lockd.queues.enqueue({ namespace: "team-b", queue: "mails" }, Buffer.from("one"));
  const text = await (await scrape()).text();
  for (const name of ["lockd_queue_pending", "lockd_queue_enqueue_total"]) {
    expect(text).toContain(`${name}{lockd_namespace="team-b",lockd_queue="mails"} 1\n`);
  }
  expect(text).toContain("lockd_queue_truncated 1\n");
});
