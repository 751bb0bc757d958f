/**
 * A transaction can be traced through the log by its id: runs every operation and checks every log
 * line.
 */
import { expect, test } from "vitest";
import type { LeaseAddress } from "../../../src/api/lockd.ts";
import type { LogFields, Telemetry } from "../../../src/ports/telemetry.ts";
import { type TestEngine, testEngine } from "../../support/test-engine.ts";

interface Line {
  readonly level: string;
  readonly event: string;
  readonly fields: LogFields;
}

class RecordedLogs {
  readonly lines: Line[] = [];

  get telemetry(): Telemetry {
    const level =
      (name: string) =>
      (_sys: string, event: string, fields: LogFields = {}) => {
        this.lines.push({ level: name, event, fields });
      };
    return {
      trace: level("trace"),
      debug: level("debug"),
      info: level("info"),
      warn: level("warn"),
      error: level("error"),
    };
  }

  of(event: string): readonly LogFields[] {
    return this.lines.filter((line) => line.event === event).map(({ fields }) => fields);
  }

  /** Every line that names a lease names its transaction. */
  check(): void {
    for (const { event, fields } of this.lines) {
      const names = Object.keys(fields);
      const leases = names.filter((name) => name.endsWith("lease_id"));
      if (leases.length > 0)
        expect({ event, names }).toMatchObject({
          event,
          names: expect.arrayContaining(["txn_id"]),
        });
      if (event.startsWith("txn.") && !sweeping.has(event)) {
        expect({ event, txn: typeof fields.txn_id }).toEqual({ event, txn: "string" });
      }
    }
  }
}

/** Lines about many transactions at once, or about unreadable records. */
const sweeping = new Set(["txn.sweeper.summary", "txn.load.error"]);

const txnOf = (number: number): string => `${number.toString(32).padStart(18, "0")}v0`;

async function staged({ engine }: TestEngine, key: string, txnId: string, ttlSeconds = 20) {
  const lease = await engine.acquire({ key, owner: "w", txnId, ttlSeconds });
  const address: LeaseAddress & { key: string } = { ...lease, key };
  await engine.update(address, Buffer.from("{}"));
  return address;
}

async function runEveryOperation(fixture: TestEngine): Promise<void> {
  const { engine, clock } = fixture;
  const { queues, attachments, transactions } = engine;
  // A commit of two keys, after every operation that a lease supports.
  const a = await staged(fixture, "a", txnOf(1));
  await engine.keepAlive({ ...a, ttlSeconds: 20 });
  await engine.updateMetadata({ ...a, queryHidden: true });
  await attachments.attach({ ...a, name: "f" }, Buffer.from("x"));
  await staged(fixture, "b", txnOf(1));
  await engine.release(a);
  // A stateful message in a transaction: extended, nacked, redelivered and acked.
  await queues.enqueue({ queue: "q" }, Buffer.from("x"));
  for (const settle of ["nack", "ack"] as const) {
    const request = { queue: "q", owner: "w", txnId: txnOf(settle === "ack" ? 3 : 2) };
    const [taken] = await queues.dequeue({ ...request, withState: true, waitSeconds: 1 });
    if (taken === undefined) throw new Error("no delivery");
    const { messageId, leaseId, txnId, fencingToken, metaEtag } = taken;
    const at = { queue: "q", messageId, leaseId, txnId, fencingToken, metaEtag };
    const { metaEtag: next } = await queues.extend({ ...at, extendBySeconds: 30 });
    await queues[settle]({ ...at, metaEtag: next });
  }
  // A lease of an explicit transaction expires, and another owner acquires the key.
  const c = await staged(fixture, "c", txnOf(4), 5);
  await staged(fixture, "d", txnOf(4), 60);
  await clock.advance(6_000);
  await engine.acquire({ key: c.key, owner: "other" });
  // A decision that cannot reach a participant, then its replay; a transaction that expires.
  const participants = [{ namespace: "default", key: "far", backendHash: "elsewhere" }];
  await transactions.decide({ txnId: txnOf(5), state: "commit", participants }).catch(() => {});
  await transactions.replay({ txnId: txnOf(5) }).catch(() => {});
  await staged(fixture, "e", txnOf(6), 5);
  await clock.advance(10_000);
  await transactions.replay({ txnId: txnOf(6) });
  await engine.sweep({ opsMax: 1_000, signal: undefined });
  await clock.advance(1_000);
}

test("every line names its transaction", async () => {
  const logs = new RecordedLogs();
  const fixture = testEngine({
    telemetry: logs.telemetry,
    transactions: { backendHash: "here" },
  });
  await runEveryOperation(fixture);
  await fixture.engine.close();
  logs.check();
  const decided = logs.of("txn.tc.decide.recorded");
  expect(decided.map(({ txn_id: id, state }) => [id, state])).toEqual([
    [txnOf(1), "commit"],
    [txnOf(2), "rollback"],
    [txnOf(3), "commit"],
    [txnOf(4), "rollback"],
    [txnOf(5), "commit"],
    [txnOf(6), "rollback"],
  ]);
  expect(decided[0]).toMatchObject({
    participants: "default/a@here default/b@here",
    participant_count: 2,
    tc_term: 0,
    expires_at: expect.any(Number),
    duration_ms: expect.any(Number),
  });
  expect(logs.of("txn.lease.resolved")).toHaveLength(1);
  expect(logs.of("txn.replay.complete")).toMatchObject([
    { txn_id: txnOf(6), state: "rollback", duration_ms: expect.any(Number) },
  ]);
  expect(logs.of("txn.sweeper.summary")[0]).toMatchObject({ duration_ms: expect.any(Number) });
  expect(logs.of("txn.apply.complete").at(-1)).toMatchObject({ duration_ms: expect.any(Number) });
  expect(logs.of("txn.coordinator.fanout.failed")[0]).toMatchObject({ backend_hash: "elsewhere" });
});

test("a slow operation is logged while it runs and when it ends", async () => {
  const logs = new RecordedLogs();
  const fixture = testEngine({ telemetry: logs.telemetry });
  const lease = await staged(fixture, "a", txnOf(1), 60);
  const stalled = Promise.withResolvers<void>();
  fixture.store.scripts.push({ kind: "wait", until: stalled.promise });
  const released = fixture.engine.release(lease);
  await fixture.clock.advance(10_001);
  const fields = { txn_id: txnOf(1), state: "commit", threshold_ms: 10_000 };
  expect(logs.of("txn.decide.watchdog")).toMatchObject([fields]);
  expect(logs.of("txn.decide.slow")).toEqual([]);
  stalled.resolve();
  await released;
  expect(logs.of("txn.decide.slow")).toMatchObject([{ ...fields, elapsed_ms: 10_001 }]);
  await fixture.engine.close();
});
