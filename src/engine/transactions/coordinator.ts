/**
 * Decides transactions and applies them on this island (one store and the servers that use it).
 * Most are decided and applied in a single plan. For the others the decision is recorded first:
 * nothing is applied before it is durable.
 */
import { txnDecided } from "../observe/record-changes.ts";
import { also, BatchTooLarge, type Decision, type View, type Write } from "../records/decision.ts";
import { type Applier, isAboutSome } from "./applier.ts";
import {
  conflict,
  type DecisionRequest,
  decideTxn,
  hasTerms,
  type TxnVerdict,
} from "./decide-txn.ts";
import { fanOut } from "./fan-out.ts";
import type { ExpiredMarkers, Finisher } from "./finisher.ts";
import { isLocal, participantsText, type SweepMode, type TxnParts, timesOf } from "./txn-parts.ts";
import {
  type DecidedRecord,
  isDecided,
  isKey,
  isSameParticipant,
  markerOf,
  mergedParticipants,
  type Outcome,
  type Participant,
  type TxnRecord,
  type TxnView,
} from "./txn-record.ts";
import { requireStakes, stakesOf } from "./txn-rights.ts";

export interface SettleOptions {
  /** Messages that no longer belong to the transaction count as done. */
  readonly isTolerant?: boolean;
  /** Apply only on this island; the caller is responsible for participants elsewhere. */
  readonly localOnly?: boolean;
  /** Set by recovery: what triggered it. */
  readonly mode?: SweepMode;
  /** Called once an outcome is recorded here, before anybody else is told. */
  readonly onKnown?: (state: Outcome) => void;
}

export interface Settled {
  readonly state: TxnRecord["state"];
  /** Why some participant has not applied the decision, if so; the decision stands. */
  readonly error: unknown;
  /** The leader's answer to an island that enlists: the latest deadline of any part. */
  readonly expiresAtUnix?: number | undefined;
}

interface Recorded {
  readonly verdict:
    | TxnVerdict
    /** Decided, applied and finished in one plan. */
    | { readonly kind: "through"; readonly state: Outcome }
    /** It is not this island's to decide. */
    | { readonly kind: "shared" };
  /** The requested state, or "rollback" for a commit that has lost a delivery. */
  readonly wanted: TxnRecord["state"];
}

/** A request with its start time and, from recovery, its trigger. */
interface AskedDecision extends DecisionRequest {
  readonly askedAtMs: number;
  readonly mode: SweepMode | undefined;
}

export class Coordinator {
  readonly #parts: TxnParts;
  readonly #applier: Applier;
  readonly #finisher: Finisher;
  readonly #markers: ExpiredMarkers;

  constructor(parts: TxnParts, applier: Applier, finisher: Finisher, markers: ExpiredMarkers) {
    this.#parts = parts;
    this.#applier = applier;
    this.#finisher = finisher;
    this.#markers = markers;
  }

  /**
   * Records the request, applies a decision if there is one, and returns the recorded state.
   * @throws txn_conflict, term errors, the first error of an apply, txn_fanout_failed
   */
  async decide(request: DecisionRequest, options: SettleOptions = {}): Promise<TxnRecord["state"]> {
    const { state, error } = await this.settle(request, options);
    if (error !== undefined) throw error;
    return state;
  }

  /** As `decide`, but returns an error from applying instead of throwing it. */
  settle(request: DecisionRequest, options: SettleOptions = {}): Promise<Settled> {
    const { txnId, state, participants = [] } = request;
    const operation =
      state === "pending" ? "prepare" : options.localOnly === true ? state : "decide";
    const fields = { txn_id: txnId, state, participants: participantsText(participants) };
    const label = (settled?: Settled): string => settled?.state ?? "unknown";
    return this.#parts.meter.time(operation, fields, label, async () => {
      const recorded = await this.#record(request, options, (view, asked, isWhole) =>
        this.#decided(view, asked, isWhole),
      );
      if (recorded.verdict.kind !== "shared") return this.#applied(request, recorded, options);
      const { wanted } = recorded;
      const settled = await this.#parts.shared().settle({ ...request, state: wanted }, options);
      const isTurned = wanted !== state && settled.state !== state;
      return isTurned ? { ...settled, error: conflict(txnId, settled.state) } : settled;
    });
  }

  /**
   * As `settle`, for a shared transaction: records that it is pending, or follows its `outcome`.
   */
  async carryOut(request: DecisionRequest, options: SettleOptions): Promise<Settled> {
    const recorded = await this.#record(request, options, (view, asked, isWhole) =>
      this.#carriedOut(view, asked, isWhole),
    );
    const { wanted } = recorded;
    if (wanted !== "pending") {
      this.#parts.joins.ended(request.txnId);
      options.onKnown?.(wanted);
    }
    return this.#applied({ ...request, state: wanted, shared: true }, recorded, options);
  }

  /** The writes that commit, apply and finish a local transaction, if one plan can do all that. */
  committed(view: View, txnId: string): readonly Write[] | undefined {
    const asked = { txnId, state: "commit", askedAtMs: this.#nowMs(), mode: undefined } as const;
    const decision = this.#decided(view, asked, true);
    if (decision.kind !== "write") return undefined;
    const { verdict } = decision.answer;
    return verdict.kind === "through" && verdict.state === "commit" ? decision.writes : undefined;
  }

  async #applied(
    request: DecisionRequest,
    { verdict, wanted }: Recorded,
    options: SettleOptions,
  ): Promise<Settled> {
    const { txnId, state } = request;
    if (verdict.kind === "through") return { state: verdict.state, error: undefined };
    if (verdict.kind === "gone" || verdict.kind === "shared")
      return { state: wanted, error: undefined };
    if (verdict.kind === "remembered") {
      return { state: verdict.state, error: await this.#applyAgain(request, verdict, options) };
    }
    const { record } = verdict;
    // A "pending" request only joins; it never applies a decision, even an existing one.
    if (!isDecided(record) || wanted === "pending")
      return { state: record.state, error: undefined };
    // A commit that became a rollback reports the rollback, not the lost participant.
    const isTurned = state === "commit" && record.state === "rollback";
    const error = await this.#applyAll(
      record,
      isTurned ? { ...options, isTolerant: true } : options,
    );
    const isRefused =
      request.only === undefined && wanted !== record.state && hasTerms(record, request);
    return { state: record.state, error: isRefused ? conflict(txnId, record.state) : error };
  }

  /**
   * Makes the decision durable. If all participants are on this island and fit into one plan, that
   * plan is the whole transaction: it applies the decision and writes the marker.
   */
  async #record(
    request: DecisionRequest,
    { mode }: SettleOptions,
    decide: (view: View, asked: AskedDecision, isWhole: boolean) => Decision<Recorded>,
  ): Promise<Recorded> {
    const { records } = this.#parts.shell;
    const asked = { ...request, askedAtMs: this.#nowMs(), mode };
    try {
      return await records.change((view) => decide(view, asked, true));
    } catch (error) {
      if (!(error instanceof BatchTooLarge)) throw error;
      return records.change((view) => decide(view, asked, false));
    }
  }

  #decided(view: View, asked: AskedDecision, isWhole: boolean): Decision<Recorded> {
    const { log, joins, votes } = this.#parts;
    const { txnId, only } = asked;
    const known = log.look(view, txnId);
    const stored = known.record ?? known.marker;
    const says = asked.shared ?? (stored === undefined ? asked.presumesShared : undefined);
    const isShared = joins.isShared(view, txnId, known, says);
    asked.permit?.(stored?.participants ?? [], isShared, () => {
      const standing = votes.standing(view);
      const told = standing && votes.vote(view, standing, txnId).told;
      return told !== undefined && told === stored?.state;
    });
    if (asked.caller !== undefined && known.record?.state === "pending") {
      requireStakes(asked.caller, txnId, stakesOf(known.record.participants));
    }
    const lost = this.#lostBy(view, asked, known.record);
    const wanted = lost === undefined ? asked.state : "rollback";
    // Recovery needs nobody else to finish what is decided, or to see that nothing is due.
    const isAsking = only === undefined || (only === "expired" && isOverdue(known.record, view));
    if (isShared && isAsking)
      return { kind: "keep", answer: { verdict: { kind: "shared" }, wanted } };
    const request = { ...asked, state: wanted, shared: isShared };
    return this.#written(view, known, request, { lost, isWhole });
  }

  #carriedOut(view: View, asked: AskedDecision, isWhole: boolean): Decision<Recorded> {
    const { log, joins, meter } = this.#parts;
    const { txnId } = asked;
    const known = log.look(view, txnId);
    const { state = asked.state, writes = [] } = asked.outcome?.(view) ?? {};
    const stored = known.record ?? known.marker;
    if (stored !== undefined && !joins.isShared(view, txnId, known)) {
      // A local transaction of the same id is another one.
      return { kind: "write", writes, answer: { verdict: { kind: "gone" }, wanted: state } };
    }
    if (state === "pending") joins.refuseClosed(view, txnId);
    else if (stored?.shared === true && stored.state !== "pending" && stored.state !== state) {
      meter.count("txn.heuristic");
      meter.log("error", "txn.heuristic", { txn_id: txnId, state, forced: stored.state });
    }
    // The leader may have heard of a message that this island then did not deliver.
    const isHeld = (one: Participant): boolean =>
      isKey(one) ||
      !isLocal(this.#parts, one) ||
      known.record?.participants.some((other) => isSameParticipant(one, other)) === true;
    const participants = (asked.participants ?? []).filter(isHeld);
    const request = { ...asked, state, participants, shared: true };
    const decision = this.#written(view, known, request, { lost: undefined, isWhole });
    if (decision.kind === "keep") return { kind: "write", writes, answer: decision.answer };
    return also(decision, writes);
  }

  #written(
    view: View,
    known: TxnView,
    asked: AskedDecision,
    { lost, isWhole }: { readonly lost: Participant | undefined; readonly isWhole: boolean },
  ): Decision<Recorded> {
    const { log, meter } = this.#parts;
    const { txnId, state: wanted } = asked;
    const verdict = decideTxn(known, asked, timesOf(this.#parts));
    if (verdict.kind === "refuse") return verdict;
    if (verdict.kind !== "recorded") return { kind: "keep", answer: { verdict, wanted } };
    const { record, changed } = verdict;
    const note = (): void => {
      if (lost !== undefined) {
        const { namespace, key } = lost;
        meter.log("warn", "txn.delivery.lost", { txn_id: txnId, namespace, key });
      }
      if (changed) this.#note(record, asked.askedAtMs);
    };
    const isEnding = isWhole && wanted !== "pending" && isDecided(record);
    const whole = isEnding ? this.#whole(view, record, note, asked.mode) : undefined;
    if (whole !== undefined) {
      return { kind: "write", writes: whole.writes, answer: { verdict: whole.verdict, wanted } };
    }
    const writes = changed ? log.recorded(view, record, note) : [];
    return { kind: "write", writes, answer: { verdict, wanted } };
  }

  /**
   * The delivery that a committing `sends` transaction has lost, which forces a rollback: the
   * results of processing a message must not appear beside those of its next consumer.
   */
  #lostBy(
    view: View,
    { state, only }: DecisionRequest,
    record: TxnRecord | undefined,
  ): Participant | undefined {
    if (state !== "commit" || only !== undefined) return undefined;
    if (record?.sends !== true || isDecided(record)) return undefined;
    return this.#applier.firstLost(view, record);
  }

  /**
   * The writes that apply a decision here, and finish it unless other islands are to be told.
   * Undefined if one plan cannot do that.
   */
  #whole(view: View, record: DecidedRecord, note: () => void, mode: SweepMode | undefined) {
    const { log, meter } = this.#parts;
    const { participants, state, tcTerm, shared } = record;
    const open = participants.filter((one) => !one.applied && isLocal(this.#parts, one));
    const isLast = participants.every((one) => isLocal(this.#parts, one));
    if (shared === true ? !isLast && open.length === 0 : tcTerm !== 0 || !isLast) return undefined;
    const done = (): void => {
      note();
      meter.count("txn.apply.applied", [state], open.length);
      if (mode !== undefined && isLast) meter.count("txn.sweep.cleanup_deleted", [mode]);
    };
    try {
      const effects = this.#applier.applied(view, record, open);
      if (isLast) {
        const finished = log.finished(view, markerOf(record, timesOf(this.#parts)), done);
        return { writes: [...effects, ...finished], verdict: { kind: "through", state } as const };
      }
      const rest = participants.map((one) =>
        open.includes(one) ? { ...one, applied: true } : one,
      );
      const next = { ...record, participants: rest };
      const verdict = { kind: "recorded", record: next, changed: true } as const;
      return { writes: [...effects, ...log.recorded(view, next, done)], verdict };
    } catch (error) {
      // One participant blocks the plan: record the decision first, then apply it to the others.
      if (!isAboutSome(error)) throw error;
      return undefined;
    }
  }

  /** Returns the first error, or undefined when all participants have applied the decision. */
  async #applyAll(record: DecidedRecord, options: SettleOptions): Promise<unknown> {
    const { meter } = this.#parts;
    const { txnId: txn_id, state } = record;
    const open = record.participants.filter(({ applied }) => !applied);
    const local = open.filter((participant) => isLocal(this.#parts, participant));
    const startedMs = this.#nowMs();
    const fields = { txn_id, state, participants: participantsText(local) };
    const { done, failed, retries } = await meter.time(
      "apply",
      fields,
      () => state,
      () => this.#applier.apply(record, local, options.isTolerant ?? false),
    );
    meter.log("info", "txn.apply.complete", {
      txn_id,
      state,
      applied: done.length,
      already_applied: record.participants.length - open.length,
      failed: failed.length,
      retries,
      duration_ms: this.#nowMs() - startedMs,
    });
    for (const { participant, error } of failed) {
      const { namespace, key } = participant;
      const what = { txn_id, state, namespace, key, error: String(error) };
      meter.log("warn", "txn.apply.failed", what);
    }
    const foreign = options.localOnly === true ? [] : open.filter((one) => !local.includes(one));
    const told = await fanOut(this.#parts, record, foreign);
    this.#finisher.later(record, [...done, ...told.done], options.mode);
    return failed[0]?.error ?? told.error;
  }

  /** Applies an already finished decision again, to the participants that the caller names. */
  async #applyAgain(
    { txnId, shared, tcTerm = 0 }: DecisionRequest,
    decided: Extract<TxnVerdict, { kind: "remembered" }>,
    { isTolerant = false, localOnly }: SettleOptions,
  ): Promise<unknown> {
    const again = mergedParticipants([], decided.again);
    const local = again.filter((one) => isLocal(this.#parts, one));
    const { failed = [] } =
      local.length === 0 ? {} : await this.#applier.apply({ txnId, ...decided }, local, isTolerant);
    if (shared !== true || localOnly === true) return failed[0]?.error;
    const record = { txnId, state: decided.state, expiresAtUnix: 0, tcTerm, shared };
    const told = await fanOut(
      this.#parts,
      record,
      again.filter((one) => !local.includes(one)),
    );
    return failed[0]?.error ?? told.error;
  }

  /** Counts a written record; a decision is also logged and published. */
  #note(record: TxnRecord, askedAtMs: number): void {
    const { meter, options, publish } = this.#parts;
    const { txnId, state, participants, expiresAtUnix, tcTerm } = record;
    meter.count("txn.decisions.recorded", [state]);
    if (!isDecided(record)) return;
    const ms = this.#nowMs() - askedAtMs;
    meter.observe("txn.decide.duration_ms", [state], ms);
    meter.log("info", "txn.tc.decide.recorded", {
      txn_id: txnId,
      state,
      participants: participantsText(participants),
      participant_count: participants.length,
      expires_at: expiresAtUnix,
      tc_term: tcTerm,
      duration_ms: ms,
    });
    publish(() => txnDecided({ txnId, outcome: record.state }, options.clock.wallMs()));
    this.#markers.decided();
  }

  #nowMs(): number {
    return this.#parts.options.clock.monotonicMs();
  }
}

function isOverdue(record: TxnRecord | undefined, { nowMs }: View): boolean {
  return record !== undefined && !isDecided(record) && record.expiresAtUnix * 1000 <= nowMs;
}
