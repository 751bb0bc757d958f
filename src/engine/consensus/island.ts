/** The engine of a server with `--self` as one island among others: its parts, and their life. */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import type { EngineOptions } from "../options.ts";
import type { IslandOptions } from "../ports/peers.ts";
import type { TxnMeter, TxnSettings } from "../transactions/txn-parts.ts";
import { Acceptor, standingOf } from "./acceptor.ts";
import { type AcceptorState, isOlder, opened, raiseWatermarks } from "./acceptor-state.ts";
import { Arrival, checkChoice } from "./admission.ts";
import { checkConfig } from "./checked-votes.ts";
import { Directory } from "./directory.ts";
import { latestMark } from "./forgetting.ts";
import { Handover } from "./handover.ts";
import type { IslandParts } from "./island-parts.ts";
import { islandsStatus } from "./islands-status.ts";
import { MembershipReconciler } from "./membership-reconciler.ts";
import { OperatorChanges } from "./operator-changes.ts";
import { Proposer } from "./proposer.ts";
import type { VoteRecords } from "./vote-records.ts";
import { isVoting } from "./voters.ts";

/** The island's transactions, as its votes see them. */
export interface IslandTxns {
  /** Ids of the undecided transactions over islands of which this one holds something. */
  held(): Promise<readonly string[]>;
  inDoubt(): number;
  accepted(txnId: string, state: api.Outcome): void;
  told(txnId: string, state: api.Outcome): void;
}

export class Island implements api.Islands {
  readonly parts: IslandParts;
  readonly directory: Directory;
  readonly proposer: Proposer;
  readonly #txns: IslandTxns;
  readonly #steward: MembershipReconciler;
  readonly #arrival: Arrival;
  readonly #operator: OperatorChanges;
  readonly #ending = new AbortController();
  #standing: AcceptorState | undefined;
  #running: Promise<void> | undefined;
  #open = 0;

  constructor(
    options: EngineOptions & TxnSettings & { readonly island: IslandOptions },
    votes: VoteRecords,
    txns: IslandTxns,
    meter: Pick<TxnMeter, "observe">,
  ) {
    const { clock, random, telemetry, backendHash, retentionSeconds } = options;
    const standing = (now: AcceptorState): void => {
      this.#standing = now;
    };
    const parts: IslandParts = {
      ...options.island,
      ...{ clock, random, backendHash, retentionSeconds },
      book: new Acceptor(votes, { accepted: txns.accepted, told: txns.told, standing }),
      ended: this.#ending.signal,
      standing: () => this.#standing ?? notStarted(),
      answered: ({ store, backendHash: hash = "" }, ms) =>
        meter.observe("tc.vote.duration_ms", [store ?? hash], ms),
      log: (level, event, fields) => telemetry[level]("tc.voters", event, fields),
    };
    this.parts = parts;
    this.#txns = txns;
    const directory = new Directory(parts, this);
    const proposer = new Proposer(parts, directory, () => this.#steward.outdated());
    const others = { directory, proposer, handover: new Handover(parts, directory, proposer) };
    this.directory = directory;
    this.proposer = proposer;
    this.#steward = new MembershipReconciler(parts, others);
    this.#arrival = new Arrival(parts, txns.held);
    this.#operator = new OperatorChanges(parts, others, this.#steward);
  }

  /** `changed` is called when members or leader change. @throws store errors */
  async start(changed: () => void): Promise<void> {
    const { book, node, place, isRestored, backendHash, random, ended, log } = this.parts;
    if (backendHash === "") throw failure("backend_hash_unavailable", "the store has no name");
    const isOnly = node.join.every((endpoint) => endpoint === node.self);
    const opening = { place, isRestored, backendHash, isOnly, newId: random.uuid() };
    let before: AcceptorState | undefined;
    const standing = await book.votes.changeStanding((stored) => {
      before ??= stored;
      return opened(stored, opening);
    });
    this.#standing = standing;
    if (before !== undefined && isVoting(before) && !isVoting(standing)) {
      const reason = isRestored ? "it was restored" : `it was at ${before.place}`;
      log("warn", "tc.vote.lost", { reason, advice: "the other voters admit it anew" });
    }
    const active = {
      backendHash,
      records: book.votes.records,
      storeId: () => this.parts.standing().storeId,
      status: () => islandsStatus(this),
    };
    const onChange = (): void => {
      this.#steward.wake();
      changed();
    };
    await node.activate(active, onChange, ended);
    this.#running = this.#steward.run();
  }

  async stop(): Promise<void> {
    this.#ending.abort();
    this.proposer.keep([]);
    await this.#running;
    await this.directory.witnesses.keep([]);
  }

  async status(): Promise<api.IslandsStatus> {
    return islandsStatus(this);
  }

  vote(request: api.VoteRequest): Promise<api.VoteResult> {
    return this.parts.book.vote(request);
  }

  async book(request: api.BookRequest): Promise<api.BookPage> {
    const page = await this.parts.book.book(request);
    if (request.last === true) this.#steward.wake();
    return page;
  }

  async standing({ withHeld }: api.StandingRequest): Promise<api.StoreStanding> {
    const held = withHeld === true ? await this.#txns.held() : undefined;
    const counts = { open: this.#open, inDoubt: this.#txns.inDoubt(), held };
    const { silentWitnesses } = this.directory;
    return { ...standingOf(this.parts.standing()), ...counts, silentWitnesses };
  }

  async admit(request: api.AdmitRequest): Promise<api.StoreStanding> {
    if (this.parts.standing().config === undefined) {
      await checkChoice(this.directory, checkConfig(request.config));
    }
    const { config } = await this.#arrival.admit(request);
    this.parts.log("info", "tc.cluster.joined", { cluster_id: config?.clusterId });
    this.#steward.wake();
    return this.standing({});
  }

  async close({ joinsFrom = 0 }: { joinsFrom?: number | undefined }): Promise<{ open: number }> {
    if (joinsFrom > latestMark(this.parts)) {
      throw failure("txn_pending", "that is younger than this island's --tc-decision-retention");
    }
    await this.parts.book.change(undefined, (now) => raiseWatermarks(now, { joinsFrom }));
    this.#open = (await this.#txns.held()).filter((txnId) => isOlder(txnId, joinsFrom)).length;
    return { open: this.#open };
  }

  async nameVoters(request: api.VotersRequest): Promise<api.ConfigResult> {
    return this.#operator.nameVoters(request);
  }

  async remove(request: { backendHash?: string | undefined }): Promise<api.ConfigResult> {
    return this.#operator.remove(request);
  }

  async recover(request: api.RecoverRequest): Promise<api.RecoverResult> {
    return this.#operator.recover(request);
  }
}

function notStarted(): never {
  throw failure("txn_coordinator_unavailable", "this island has not started");
}
