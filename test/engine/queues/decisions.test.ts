/** What a transaction's decision does to a message that was delivered in it. */
import { describe, expect, test } from "vitest";
import type { LockdError } from "../../../src/api/errors.ts";
import type { Namespace } from "../../../src/api/names.ts";
import type { Message, QueueName } from "../../../src/engine/queues/message.ts";
import { settleByOutcome } from "../../../src/engine/queues/message-participants.ts";

const nowMs = 1_700_000_000_000;
const ours = "00000000000000000010";
const others = "00000000000000000020";

const base: Message = {
  enqueuedAtMs: nowMs - 5_000,
  correlationId: "c",
  payload: { size: 0, contentType: "text/plain", location: { kind: "inline", bytes: Buffer.of() } },
  attributes: undefined,
  maxAttempts: 5,
  maxDeliveries: 0,
  priority: 0,
  defaultVisibilityMs: undefined,
  expiresAtMs: undefined,
  dedupe: undefined,
  group: undefined,
  previous: undefined,
  attempts: 1,
  failureAttempts: 0,
  fencingToken: 1,
  notVisibleUntilMs: nowMs + 10_000,
  visibilityMs: 10_000,
  lastError: undefined,
  lease: undefined,
  stateEtag: undefined,
  staged: undefined,
  committedBy: undefined,
  diedAtMs: undefined,
};

function delivered(txnId: string, leftMs: number): Message {
  return {
    ...base,
    notVisibleUntilMs: nowMs + leftMs,
    lease: { id: "l", owner: "w", txnId, explicit: true, fencingToken: 1 },
  };
}

const at = {
  namespace: "default" as Namespace,
  queue: "jobs" as QueueName,
  messageId: "00000000-0000-7000-8000-000000000001",
};

function decide(state: "commit" | "rollback", message: Message, decidedAtMs = nowMs) {
  return settleByOutcome({ txnId: ours, state, decidedAtMs }, at, message, nowMs);
}

function outcome(...given: Parameters<typeof decide>): string {
  try {
    return decide(...given).kind;
  } catch (error) {
    return (error as LockdError).code;
  }
}

const running = delivered(ours, 10_000);
const lapsed = delivered(ours, 0);
const taken = delivered(others, 10_000);
const mismatch = "queue_message_lease_mismatch";

describe("a transaction's decision", () => {
  test("commit deletes what the transaction holds, and nothing else", () => {
    expect(outcome("commit", running)).toBe("delete");
    expect(outcome("commit", lapsed)).toBe(mismatch);
    expect(outcome("commit", taken)).toBe(mismatch);
    expect(outcome("commit", base)).toBe(mismatch);
  });

  test("commit counts from its decision, however late it is applied", () => {
    expect(outcome("commit", lapsed, nowMs - 1)).toBe("delete");
    expect(outcome("commit", taken, nowMs - 1)).toBe(mismatch);
  });

  test("replaying the commit that enqueued a message leaves its delivery alone", () => {
    expect(outcome("commit", { ...taken, committedBy: ours })).toBe("keep");
    expect(outcome("commit", { ...base, committedBy: ours })).toBe("keep");
  });

  test("rollback requeues the message, even late, but not from another holder", () => {
    expect(outcome("rollback", running)).toBe("put");
    expect(outcome("rollback", lapsed)).toBe("put");
    expect(outcome("rollback", taken)).toBe(mismatch);
    expect(outcome("rollback", base)).toBe("keep");
  });

  test("a rolled back message is visible at once, with its reason and no failure", () => {
    const decision = decide("rollback", running);
    if (decision.kind !== "put") throw new Error("not put back");
    expect(decision.next).toMatchObject({
      lease: undefined,
      notVisibleUntilMs: nowMs,
      failureAttempts: 0,
      lastError: { reason: "txn_rollback" },
      fencingToken: 1,
      visibilityMs: 10_000,
    });
  });
});
