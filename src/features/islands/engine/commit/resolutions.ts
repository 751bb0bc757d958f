/**
 * Runs one resolution at a time for each distributed transaction, however many calls need its keys.
 * Recovery waits for its end. A call waits only briefly, and not for other islands; the resolution
 * goes on without it.
 */
import { failure } from "../../../../api/errors.ts";
import type {
  DurableDecision,
  TxnStatus,
} from "../../../../engine/transactions/apply/outcome-applier.ts";
import type {
  DecisionRequest,
  OutcomeRequest,
} from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { LocalLayers } from "../../../../engine/transactions/distributed-commit.ts";
import { sweepModeOf } from "../../../../engine/transactions/txn-meter.ts";
import { isLocal } from "../../../../engine/transactions/txn-record.ts";
import { type Monotonic, pause, within } from "../../../../ports/clock.ts";
import type { DistributedRouter } from "./distributed-router.ts";

/**
 * Milliseconds for which a call that needs a key waits for the outcome of the key's transaction.
 */
const resolutionWaitMs = 2_000;

/** Milliseconds after a failed resolution before the leader is asked again. */
const resolutionRetryMs = 1_000;

type Apply = (decision: DurableDecision) => Promise<TxnStatus>;

interface Resolution {
  readonly startedAt: Monotonic;
  readonly decision: Promise<DurableDecision>;
  readonly status: Promise<TxnStatus>;
}

interface Dependencies extends Pick<LocalLayers, "clock" | "settings" | "applier"> {
  readonly distributed: DistributedRouter;
  readonly island: () => { readonly ended: AbortSignal } | undefined;
}

export class Resolutions {
  readonly #deps: Dependencies;
  readonly #resolutions = new Map<string, Resolution>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Gets the outcome from the leader, and applies it. */
  resolve(request: OutcomeRequest): Promise<TxnStatus> {
    const { distributed, applier } = this.#deps;
    const apply: Apply = (decision) => applier.applyEverywhere(decision);
    return this.#resolveOnce(request, () => distributed.resolve(request), apply);
  }

  /** As `resolve`, after this island's deadline. */
  expire(request: OutcomeRequest, apply: Apply): Promise<TxnStatus> {
    return this.#resolveOnce(request, () => this.#deps.distributed.expire(request), apply);
  }

  async #resolveOnce(
    { txnId, trigger }: DecisionRequest,
    decide: () => Promise<DurableDecision>,
    apply: Apply,
  ): Promise<TxnStatus> {
    const { clock, settings } = this.#deps;
    const resolution =
      this.#resolutions.get(txnId) ?? this.#startResolution(txnId, decide(), apply);
    if (sweepModeOf(trigger) !== undefined) return resolution.status;
    let result: TxnStatus | undefined;
    const resolved = resolution.decision.then(async ({ state, unapplied }) => {
      const isDoneHere =
        unapplied?.kind === "record" &&
        unapplied.record.participants.every((one) => one.applied || !isLocal(settings, one));
      result = isDoneHere ? { state } : await resolution.status;
    });
    const waitMs = Math.max(0, resolution.startedAt + resolutionWaitMs - clock.monotonicMs());
    await within(clock, waitMs, resolved);
    if (result !== undefined) return result;
    throw failure("tc_unavailable", `the outcome of transaction ${txnId} is not known yet`);
  }

  #startResolution(txnId: string, decision: Promise<DurableDecision>, apply: Apply): Resolution {
    const { clock, island } = this.#deps;
    const resolution = { startedAt: clock.monotonicMs(), decision, status: decision.then(apply) };
    this.#resolutions.set(txnId, resolution);
    const ended = island()?.ended;
    void resolution.status
      .catch(() => ended && pause(clock, resolutionRetryMs, ended))
      .then(() => this.#resolutions.delete(txnId));
    return resolution;
  }
}
