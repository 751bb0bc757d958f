/** `decideTxn`, case by case. */
import { describe, expect, test } from "vitest";
import {
  decideTxn,
  dueOutcome,
  type RecordUpdate,
} from "../../../src/engine/transactions/decide/decide-txn.ts";
import type {
  DecisionMarker,
  Participant,
  TxnRecord,
} from "../../../src/engine/transactions/txn-record.ts";

const times = { nowMs: 1_000_700, retentionMs: 100_000, defaultTtlMs: 30_000 };
const txnId = "0000000000000000001g";

function participant(key: string, backendHash = ""): Participant {
  return { backendHash, namespace: "default", key, applied: false };
}

function record(fields: Partial<TxnRecord> = {}): TxnRecord {
  return {
    txnId,
    state: "pending",
    participants: [participant("a")],
    expiresAtMs: 1_020_000,
    tcTerm: 0,
    createdAtMs: 990_000,
    updatedAtMs: 990_000,
    decidedAtMs: 0,
    ...fields,
  };
}

function marker(fields: Partial<DecisionMarker> = {}): DecisionMarker {
  return {
    txnId,
    state: "commit",
    tcTerm: 0,
    createdAtMs: 900_000,
    decidedAtMs: 950_000,
    expiresAtMs: 2_000_000,
    participants: [],
    ...fields,
  };
}

function ask(fields: Partial<RecordUpdate> = {}): RecordUpdate {
  return { txnId, state: "commit", participants: [], expiresAtMs: 0, tcTerm: 0, ...fields };
}

const nothing = { record: undefined, marker: undefined };

describe("a finished transaction with a marker", () => {
  const view = (known: DecisionMarker) => ({ record: undefined, marker: known });

  test("repeating the decision returns it and applies it to the participants again", () => {
    const again = [participant("b")];
    expect(decideTxn(view(marker()), ask({ participants: again }), times)).toEqual({
      kind: "remembered",
      state: "commit",
      decidedAtMs: 950_000,
      again,
    });
  });

  test("the opposite decision gets the stored one without terms, a conflict with terms", () => {
    const rollback = ask({ state: "rollback" });
    expect(decideTxn(view(marker()), rollback, times)).toMatchObject({
      kind: "remembered",
      state: "commit",
      again: [],
    });
    const termed = decideTxn(view(marker({ tcTerm: 3 })), { ...rollback, tcTerm: 3 }, times);
    expect(termed).toMatchObject({ kind: "refuse", error: { code: "txn_conflict" } });
  });

  test.each([
    [0, "tc_term_required"],
    [2, "tc_term_stale"],
  ])("term %i against 3: %s", (tcTerm, code) => {
    const decision = decideTxn(view(marker({ tcTerm: 3 })), ask({ tcTerm }), times);
    expect(decision).toMatchObject({ kind: "refuse", error: { code } });
  });

  test("is forgotten after the retention period", () => {
    const decision = decideTxn(
      view(marker({ expiresAtMs: 1_000_000 })),
      ask({ state: "rollback" }),
      times,
    );
    expect(decision).toMatchObject({ kind: "recorded", record: { state: "rollback" } });
  });

  test("a committed id may be used again, one that was rolled back may not", () => {
    const pending = ask({ state: "pending" });
    expect(decideTxn(view(marker()), pending, times)).toMatchObject({ kind: "recorded" });
    const refused = decideTxn(view(marker({ state: "rollback" })), pending, times);
    expect(refused).toMatchObject({ kind: "refuse", error: { code: "txn_conflict" } });
  });

  test("a late message cannot reuse a committed id", () => {
    const late = { ...ask({ state: "pending" }), sends: true as const };
    const refused = decideTxn(view(marker()), late, times);
    expect(refused).toMatchObject({ kind: "refuse", error: { code: "txn_conflict" } });
    const forgotten = decideTxn(view(marker({ expiresAtMs: 1_000_000 })), late, times);
    expect(forgotten).toMatchObject({ kind: "recorded", record: { state: "pending" } });
    const begun = { record: record(), marker: marker() };
    expect(decideTxn(begun, late, times)).toMatchObject({ kind: "recorded" });
  });
});

describe("creating and merging records", () => {
  test("a new record without a deadline gets the default", () => {
    expect(decideTxn(nothing, ask({ state: "pending" }), times)).toMatchObject({
      kind: "recorded",
      changed: true,
      record: { state: "pending", expiresAtMs: 1_030_000, createdAtMs: 1_000_000 },
    });
  });

  test("participants are sorted, once each, and an empty hash is filled", () => {
    const view = { record: record(), marker: undefined };
    const participants = [participant("b"), participant("a", "h1")];
    const decision = decideTxn(view, ask({ state: "pending", participants }), times);
    expect(decision).toMatchObject({
      record: { participants: [{ key: "b" }, { key: "a", backendHash: "h1" }] },
    });
  });

  test("the deadline only moves later, and an unchanged record is not written", () => {
    const view = { record: record(), marker: undefined };
    const later = ask({ state: "pending", expiresAtMs: 1_050_000 });
    expect(decideTxn(view, later, times)).toMatchObject({ record: { expiresAtMs: 1_050_000 } });
    const earlier = ask({ state: "pending", expiresAtMs: 1_010_000 });
    expect(decideTxn(view, earlier, times)).toMatchObject({
      changed: false,
      record: { expiresAtMs: 1_020_000 },
    });
  });
});

describe("a decision", () => {
  test.each([
    [0, "tc_term_required"],
    [4, "tc_term_stale"],
  ])("term %i against 5: %s", (tcTerm, code) => {
    const view = { record: record({ tcTerm: 5 }), marker: undefined };
    expect(decideTxn(view, ask({ tcTerm }), times)).toMatchObject({
      kind: "refuse",
      error: { code },
    });
  });

  test("a stored decision never changes", () => {
    const decided = record({ state: "rollback", expiresAtMs: 1_100_000 });
    for (const state of ["commit", "pending"] as const) {
      const decision = decideTxn({ record: decided, marker: undefined }, ask({ state }), times);
      expect(decision).toEqual({ kind: "recorded", record: decided, changed: false });
      const termed = decideTxn(
        { record: { ...decided, tcTerm: 2 }, marker: undefined },
        ask({ state, tcTerm: 2 }),
        times,
      );
      expect(termed).toMatchObject({ kind: "refuse", error: { code: "txn_conflict" } });
    }
  });

  test("an expired transaction cannot commit; at the deadline it counts as expired", () => {
    const view = { record: record({ expiresAtMs: 1_000_000 }), marker: undefined };
    expect(decideTxn(view, ask(), times)).toMatchObject({
      record: { state: "rollback", expiresAtMs: 1_100_000 },
    });
    const extended = decideTxn(view, ask({ expiresAtMs: 1_001_000 }), times);
    expect(extended).toMatchObject({ record: { state: "commit" } });
  });

  test("repeating a decision can add participants and raise the term", () => {
    const view = { record: record({ state: "commit", tcTerm: 1 }), marker: undefined };
    const decision = decideTxn(view, ask({ tcTerm: 2, participants: [participant("z")] }), times);
    expect(decision).toMatchObject({
      changed: true,
      record: { state: "commit", tcTerm: 2, participants: [{ key: "a" }, { key: "z" }] },
    });
  });

  test("more than 1,000 participants are refused", () => {
    const participants = Array.from({ length: 1_001 }, (_, at) => participant(`k${at}`));
    expect(decideTxn(nothing, ask({ participants }), times)).toMatchObject({
      kind: "refuse",
      error: { code: "invalid_body" },
    });
  });
});

describe("recovery decides nothing that is not due", () => {
  test("a pending transaction is left alone until its deadline, and then rolled back", () => {
    expect(dueOutcome(record(), 1_019_000)).toBeUndefined();
    expect(dueOutcome(record(), 1_020_000)).toBe("rollback");
  });

  test("a decided transaction keeps its outcome, before and after its deadline", () => {
    expect(dueOutcome(record({ state: "commit" }), 1_019_000)).toBe("commit");
    expect(dueOutcome(record({ state: "commit" }), 1_020_000)).toBe("commit");
  });
});

test("setting `sends` on an open transaction is a change that must be written", () => {
  const known = { record: record(), marker: undefined };
  const again = ask({ state: "pending", participants: [participant("a")], expiresAtMs: 1_010_000 });
  expect(decideTxn(known, again, times)).toMatchObject({ kind: "recorded", changed: false });
  expect(decideTxn(known, { ...again, sends: true }, times)).toMatchObject({
    kind: "recorded",
    changed: true,
    record: { sends: true },
  });
});
