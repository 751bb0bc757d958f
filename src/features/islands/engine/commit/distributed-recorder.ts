/** Records the state of a distributed transaction, in one batch with this store's vote. */
import { also, type Decision, type View, type Write } from "../../../../engine/records/decision.ts";
import type { DurableDecision } from "../../../../engine/transactions/apply/outcome-applier.ts";
import type {
  BatchAttempt,
  DecisionRequest,
  OutcomeRequest,
} from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { LocalLayers } from "../../../../engine/transactions/distributed-commit.ts";
import {
  isKey,
  isLocal,
  isSameParticipant,
  type Participant,
  type TxnState,
} from "../../../../engine/transactions/txn-record.ts";
import type { VoteRecords } from "../consensus/vote-records.ts";
import type { JoinRules } from "./join-rules.ts";

/** A distributed transaction's state, and the writes to the votes that go into the same batch. */
type VoteStep = (view: View) => { readonly state: TxnState; readonly writes: readonly Write[] };

interface Dependencies
  extends Pick<LocalLayers, "settings" | "log" | "meter" | "scope" | "recorder"> {
  readonly votes: VoteRecords;
  readonly joinRules: JoinRules;
  /** Called when this store knows a transaction's outcome, even without a write. */
  readonly onOutcomeKnown: (txnId: string) => void;
}

export class DistributedRecorder {
  readonly #deps: Dependencies;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Records this island's participants of a distributed transaction. @throws txn_conflict */
  recordPending(request: DecisionRequest): Promise<DurableDecision> {
    return this.recordDistributed(request, () => ({ state: "pending", writes: [] }));
  }

  /** Records an outcome that the voters have decided, and notes it beside this store's vote. */
  recordLearned(request: OutcomeRequest): Promise<DurableDecision> {
    const { votes } = this.#deps;
    const { txnId, state } = request;
    return this.recordDistributed(request, (view) => {
      const acceptorState = votes.acceptorState(view);
      return {
        state,
        writes: acceptorState ? votes.learnWrites(view, acceptorState, txnId, state) : [],
      };
    });
  }

  /**
   * Records an outcome that an operator has forced. The votes stay untouched, so that the voters'
   * outcome is still recognised when it arrives.
   */
  recordForced(request: OutcomeRequest): Promise<DurableDecision> {
    return this.recordDistributed(request, () => ({ state: request.state, writes: [] }));
  }

  /**
   * Records the state that `vote` yields for a distributed transaction, in one batch with its
   * writes. @throws txn_conflict if this store has recorded the opposite outcome
   */
  async recordDistributed(request: DecisionRequest, vote: VoteStep): Promise<DurableDecision> {
    const decision = await this.#deps.recorder.change((attempt) =>
      this.#distributed(attempt, request, vote),
    );
    if (decision.state !== "pending") this.#deps.onOutcomeKnown(request.txnId);
    return decision;
  }

  #distributed(
    attempt: BatchAttempt,
    request: DecisionRequest,
    vote: VoteStep,
  ): Decision<DurableDecision> {
    const { log, scope, joinRules, recorder, meter, settings } = this.#deps;
    const { view } = attempt;
    const { txnId } = request;
    const stored = log.readIn(view, txnId);
    const { state, writes } = vote(view);
    const own = stored.record ?? stored.marker;
    if (own !== undefined && !scope.isDistributed(view, txnId, stored)) {
      // A local transaction that happens to have the same id is a different transaction.
      return { kind: "write", writes, result: { state } };
    }
    if (state === "pending") joinRules.refuseClosed(view, txnId);
    else if (own?.shared === true && own.state !== "pending" && own.state !== state) {
      meter.count("txn.heuristic");
      meter.log("error", "txn.heuristic", { txn_id: txnId, state, forced: own.state });
    }
    // This island may have enlisted a message with the leader, and then not delivered it.
    const takesPart = (one: Participant): boolean =>
      isKey(one) ||
      !isLocal(settings, one) ||
      stored.record?.participants.some((other) => isSameParticipant(one, other)) === true;
    const participants = (request.participants ?? []).filter(takesPart);
    const update = { ...request, state, participants, shared: true } as const;
    const decision = recorder.record(attempt, stored, update);
    if (decision.kind === "keep") return { kind: "write", writes, result: decision.result };
    return also(decision, writes);
  }
}
