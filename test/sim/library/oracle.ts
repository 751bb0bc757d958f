/** Compares what the library tells its callers with what the store holds. */
import { LockdError } from "../../../src/api/errors.ts";
import type { Packet } from "../../../src/api/websocket/protocol.ts";
import type { EnqueueOptions, EnqueueResult } from "../../../src/client/queue/queue-types.ts";
import type { TransactionMessage } from "../../../src/client/txn/txn-types.ts";
import type { Violation } from "../violation.ts";
import { checkEnqueues } from "./enqueue-checks.ts";
import type { Holder } from "./holder.ts";
import { checkHolder, noteCleanUp, noteLoss, noteRelease } from "./holder-checks.ts";
import { WorkFailed } from "./key-calls.ts";
import { type Holding, Ledger } from "./ledger.ts";
import { troubles, ways } from "./plan.ts";
import { Aborted, type Program } from "./program.ts";
import type { Stage } from "./stage.ts";

export type Property =
  | "running lease"
  | "running job"
  | "sole holder"
  | "success"
  | "failure"
  | "once"
  | "whole"
  | "finished"
  | "own release"
  | "quiet drain"
  | "known loss"
  | "late rollback"
  | "patience"
  | "clean-up"
  | "attempt"
  | "order"
  | "independence"
  | "duplicate"
  | "progress"
  | "no crash";

/** What the summary counts. */
export const situations = [
  "calls",
  "confirmed",
  "failed",
  "unknown",
  "unknown but committed",
  "confirmed despite an abort or close",
  "leases held",
  "slots held",
  "jobs",
  "grants read after their end",
  "deliveries that expired before their jobs",
  "enqueues that overlap in a line",
  "enqueues confirmed behind a failed one",
  "enqueues sent again",
  "replaces",
  "failovers that lost writes",
  "signals at which work stops",
  "signals at which work passes it on",
  "signals at which work ignores it",
  "halves committed as documented",
  "losses after a drain",
  "deferrals after a failed call",
  "keys granted during a drain",
  "evicted",
  ...troubles,
  ...ways.map((way) => `commits by ${way}` as const),
] as const;

export type Situation =
  (typeof situations)[number] | `waits of ${"blocked" | "vanished"} programs ended`;

/** One call of the library, or one message of an `enqueueMany`. */
export interface Call {
  readonly mark: string;
  readonly kind: (typeof ways)[number] | "modify" | "enqueue";
  readonly program: Program;
  readonly madeMs: number;
  /** The keys and queues to which it writes its mark. */
  places: readonly string[];
  /** Undefined while it runs, and for good if its program is killed meanwhile. */
  heard?: "confirmed" | "failed" | "unknown";
  heardMs?: number;
  error?: unknown;
  /** Somebody else was granted the key before the work had ended. */
  isOverlapped?: boolean;
  /** Set if the store has lost writes during the call, or an operator has evicted it. */
  effectsAtLoss?: number;
  /** Two commits have followed that loss, after which a repeated release cannot notice it. */
  isLossHidden?: boolean;
  /** The rest is for enqueues. */
  options?: EnqueueOptions;
  result?: EnqueueResult | undefined;
  /** It has a short timeout, or servers refuse it. */
  mayFail?: boolean;
}

interface KeyLease {
  readonly key: string;
  readonly fencingToken: number;
}

/** True for the error of a disposer that has failed after an exception. */
function isSuppressing(error: unknown): error is { error: unknown; suppressed: unknown } {
  return Object(error).name === "SuppressedError";
}

export class Oracle {
  readonly violations: Violation[] = [];
  readonly counts: Partial<Record<Situation, number>> = {};
  /** In the order in which they were made. */
  readonly calls: Call[] = [];
  readonly holders: Holder[] = [];
  readonly txnIds: string[] = [];
  readonly ledger: Ledger;
  readonly #stage: Stage;
  /** The deliveries whose jobs have begun, and the repeat keys of the enqueues that were sent. */
  readonly #seen = new Set<string>();

  constructor(stage: Stage) {
    this.#stage = stage;
    this.ledger = new Ledger(stage.truth, stage.scheduler);
  }

  count(situation: Situation): void {
    this.counts[situation] = (this.counts[situation] ?? 0) + 1;
  }

  violate(property: Property, key: string, text: string): void {
    this.#stage.note(`VIOLATION ${property} ${key}: ${text}`);
    this.violations.push({ property, key, text, atMs: this.#stage.scheduler.now });
  }

  writesLost(): void {
    this.#stage.note("! the store loses its newest writes");
    this.count("failovers that lost writes");
    for (const call of this.calls) {
      if (call.heard === undefined) call.effectsAtLoss ??= this.ledger.effects.length;
    }
  }

  crashed(error: unknown): void {
    this.violate("no crash", "", Object(error).stack ?? String(error));
  }

  /** Any error but the library's and the program's own is a bug. */
  onError(error: unknown): void {
    if (isSuppressing(error)) {
      this.onError(error.error);
      this.onError(error.suppressed);
      return;
    }
    const isExpected = [LockdError, Aborted, WorkFailed].some((kind) => error instanceof kind);
    const isStop = /the handler did not end|consumers stopped/.test(`${error}`);
    if (!isExpected && !isStop) this.crashed(error);
  }

  begin(program: Program, kind: Call["kind"]): Call {
    const madeMs = this.#stage.scheduler.now;
    const call = { mark: `m${this.calls.length + 1}`, kind, program, madeMs, places: [] };
    this.#stage.note(`${program.name} calls ${kind} ${call.mark}`);
    this.count("calls");
    this.calls.push(call);
    return call;
  }

  /** Records what the caller hears. Never rejects. */
  async follow(call: Call, outcome: Promise<unknown>): Promise<void> {
    const { program, mark } = call;
    const { signal } = program;
    try {
      await outcome;
      call.heard = "confirmed";
      if (signal.aborted || program.closed) this.count("confirmed despite an abort or close");
    } catch (thrown) {
      this.onError(thrown);
      const error = isSuppressing(thrown) ? thrown.suppressed : thrown;
      call.heard = Object(error).outcomeUnknown === true ? "unknown" : "failed";
      call.error = error;
    }
    call.heardMs = this.#stage.scheduler.now;
    this.count(call.heard);
    if (call.effectsAtLoss !== undefined && call.kind !== "transaction") {
      const later = this.ledger.effects.slice(call.effectsAtLoss);
      call.isLossHidden = later.filter(({ place }) => call.places.includes(place)).length >= 2;
    }
    const detail = call.error ?? JSON.stringify(call.options && [call.options, call.result]);
    this.#stage.note(`${program.name} hears of ${mark}: ${call.heard}`, `${detail ?? ""}`);
  }

  onAwaitedResponse(request: Packet, response: Packet): void {
    noteLoss(this, request, response);
  }

  onRequest(request: Packet): void {
    noteRelease(this, request);
    noteCleanUp(this, request);
    const [, name, args] = request;
    const { dedupe_key: own, idempotency_key: repeatKey = own } = Object(args);
    if (!String(name).startsWith("queue.enqueue") || repeatKey === undefined) return;
    if (this.#seen.has(repeatKey)) this.count("enqueues sent again");
    this.#seen.add(repeatKey);
  }

  /** Only counts. */
  onResponse(name: string, [, value]: Packet): void {
    const { key, fencing_token: token, message_id: messageId } = Object(value);
    if (token === undefined) return;
    if (name === "acquire" && this.#endOf(token, this.ledger.ofKey(key)) !== undefined) {
      this.count("grants read after their end");
    }
    if (name !== "queue.subscribe") return;
    const { scheduler } = this.#stage;
    const holding = () => this.ledger.ofMessage({ ...Object(value), messageId });
    scheduler.after((holding().endsMs ?? 0) - scheduler.now - 1, () => {
      const { fencingToken, endsMs } = holding();
      const isWaiting = fencingToken === token && !this.#seen.has(`${messageId} ${token}`);
      if (isWaiting && endsMs !== undefined)
        this.count("deliveries that expired before their jobs");
    });
  }

  workBegins({ program, mark, effectsAtLoss }: Call, { key, fencingToken }: KeyLease): void {
    this.#stage.note(`${program.name} begins the work of ${mark} on ${key} token ${fencingToken}`);
    this.count("leases held");
    if (effectsAtLoss !== undefined) return;
    const end = this.#endOf(fencingToken, this.ledger.ofKey(key));
    if (end !== undefined) this.violate("running lease", key, `${mark} began under ${end}`);
  }

  workEnds(call: Call, { key, fencingToken }: KeyLease): void {
    if (call.effectsAtLoss !== undefined) return;
    call.isOverlapped = this.ledger.ofKey(key).fencingToken > fencingToken;
  }

  jobBegins(program: Program, message: TransactionMessage): void {
    const { messageId, fencingToken } = message;
    this.#stage.note(`${program.name} begins the job ${messageId} token ${fencingToken}`);
    this.count("jobs");
    this.#seen.add(`${messageId} ${fencingToken}`);
    const end = this.#endOf(fencingToken, this.ledger.ofMessage(message));
    if (end !== undefined) this.violate("running job", messageId, `its handler began under ${end}`);
  }

  /**
   * Undefined if the lease runs. No freeze excuses an end: a program freezes between two events,
   * and the library's last check belongs in the event that begins the work.
   */
  #endOf(token: number, { fencingToken, endsMs }: Holding): string | undefined {
    if (fencingToken > token) return `token ${token}, after the grant of ${fencingToken}`;
    if (endsMs === undefined) return `token ${token}, whose lease was ended`;
    const lateMs = this.#stage.scheduler.now - endsMs;
    return lateMs >= 0 ? `a lease that had expired ${lateMs.toFixed(0)} ms before` : undefined;
  }

  /** For the end of the run, when nothing is on its way any more. */
  audit(): void {
    for (const holder of this.holders) checkHolder(this, holder);
    for (const call of this.calls) this.#checkOutcome(call);
    checkEnqueues(this, this.#stage.plan.damping === 0);
  }

  #checkOutcome(call: Call): void {
    const { mark, kind, places, heard, error, options, isOverlapped, isLossHidden } = call;
    const written = this.ledger.effects.filter((effect) => effect.mark === mark);
    const reached = new Set(written.map(({ place }) => place));
    const name = `${kind} ${mark}`;
    if (written.length > reached.size) this.violate("once", name, "it took effect twice");
    if (heard === "unknown" && reached.size > 0) this.count("unknown but committed");
    if (heard === "confirmed" && isOverlapped && !isLossHidden) {
      this.violate("sole holder", name, "it succeeded beside the next holder");
    }
    if (this.holders.some((holder) => holder.call === call && holder.isExcused)) return;
    if (heard === "failed" && reached.size > 0) {
      this.violate("failure", name, `it is committed, but its caller heard: ${error}`);
    }
    if (reached.size > 0 && reached.size < places.length) {
      this.violate("whole", name, `it has reached only ${[...reached]} of ${places}`);
    }
    if (heard !== "confirmed" || isLossHidden) return;
    const missing = places.filter((place) => !reached.has(place));
    // Another message may stand for an enqueue with a unique key; see `checkEnqueues`.
    if (missing.length > 0 && options?.unique === undefined) {
      this.violate("success", name, `it was confirmed, but never reached ${missing}`);
    }
  }
}
