/**
 * One island's part in consensus: connects its acceptor, proposer and membership reconciler, and
 * responds to the calls of other islands. Exists only in a server with `--self`.
 */
import { failure } from "../../api/errors.ts";
import type * as api from "../../api/islands.ts";
import type { Clock } from "../ports/clock.ts";
import type { Meter } from "../ports/metrics.ts";
import type { IslandOptions } from "../ports/peers.ts";
import type { Random } from "../ports/random.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { Acceptor, standingOf, UnlearnedVotes } from "./acceptor.ts";
import { type AcceptorState, opened, raiseWatermarks } from "./acceptor-state.ts";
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
import { isOlder } from "./txn-ids.ts";
import type { VoteRecords } from "./vote-records.ts";
import { isVoting } from "./voters.ts";

/** What consensus needs to know of the island's transactions. */
export interface IslandTransactions {
  /** The undecided distributed transactions that have participants on this island. */
  undecidedIds(): Promise<readonly string[]>;
  inDoubtCount(): number;
  /** Called when this island's acceptor has durably learned an outcome. */
  onLearned(txnId: string, state: api.Outcome): void;
}

interface Dependencies {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly meter: Pick<Meter, "observe">;
  readonly backendHash: string;
  readonly retentionSeconds: number;
  readonly votes: VoteRecords;
  readonly transactions: IslandTransactions;
}

export class Island implements api.Islands {
  readonly options: IslandOptions;
  readonly backendHash: string;
  readonly clock: Clock;
  readonly acceptor: Acceptor;
  readonly unlearned: UnlearnedVotes;
  readonly directory: Directory;
  readonly proposer: Proposer;
  readonly #parts: IslandParts;
  readonly #txns: IslandTransactions;
  readonly #steward: MembershipReconciler;
  readonly #arrival: Arrival;
  readonly #operator: OperatorChanges;
  readonly #ending = new AbortController();
  #standing: AcceptorState | undefined;
  #running: Promise<void> | undefined;
  #open = 0;

  constructor(deps: Dependencies, options: IslandOptions) {
    const { clock, random, telemetry, meter, backendHash, retentionSeconds, transactions } = deps;
    this.options = options;
    this.backendHash = backendHash;
    this.clock = clock;
    this.unlearned = new UnlearnedVotes(clock);
    this.acceptor = new Acceptor(deps.votes, {
      onAccepted: (txnId, state) => this.unlearned.add(txnId, state),
      onLearned: (txnId, state) => {
        this.unlearned.delete(txnId);
        transactions.onLearned(txnId, state);
      },
      onStateChange: (standing) => {
        this.#standing = standing;
      },
    });
    const parts: IslandParts = {
      ...options,
      ...{ clock, random, backendHash, retentionSeconds },
      book: this.acceptor,
      ended: this.#ending.signal,
      standing: () => this.#standing ?? notStarted(),
      answered: ({ store, backendHash: hash = "" }, ms) =>
        meter.observe("tc.vote.duration_ms", [store ?? hash], ms),
      log: (level, event, fields) => telemetry[level]("tc.voters", event, fields),
    };
    this.#parts = parts;
    this.#txns = transactions;
    const directory = new Directory(parts, this);
    const proposer = new Proposer(parts, directory, () => this.#steward.outdated());
    const others = { directory, proposer, handover: new Handover(parts, directory, proposer) };
    this.directory = directory;
    this.proposer = proposer;
    this.#steward = new MembershipReconciler(parts, others);
    this.#arrival = new Arrival(parts, () => transactions.undecidedIds());
    this.#operator = new OperatorChanges(parts, others, this.#steward);
  }

  /** Aborted when the engine closes. */
  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** The newest voter configuration that this store knows; undefined before it is in a cluster. */
  get config(): api.VoterConfig | undefined {
    return this.#parts.standing().config;
  }

  /** True if this server's decisions may reach further than its own store. */
  get hasOthers(): boolean {
    return this.config === undefined || this.config.islands.length > 1;
  }

  /** `changed` is called when members or leader change. @throws store errors */
  async start(changed: () => void): Promise<void> {
    const { book, node, place, isRestored, backendHash, random, ended, log } = this.#parts;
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
      storeId: () => this.#parts.standing().storeId,
      status: () => islandsStatus(this.#parts, this),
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
    return islandsStatus(this.#parts, this);
  }

  vote(request: api.VoteRequest): Promise<api.VoteResult> {
    return this.#parts.book.vote(request);
  }

  async book(request: api.BookRequest): Promise<api.BookPage> {
    const page = await this.#parts.book.book(request);
    if (request.last === true) this.#steward.wake();
    return page;
  }

  async standing({ withHeld }: api.StandingRequest): Promise<api.StoreStanding> {
    const held = withHeld === true ? await this.#txns.undecidedIds() : undefined;
    const counts = { open: this.#open, inDoubt: this.#txns.inDoubtCount(), held };
    const { silentWitnesses } = this.directory;
    return { ...standingOf(this.#parts.standing()), ...counts, silentWitnesses };
  }

  async admit(request: api.AdmitRequest): Promise<api.StoreStanding> {
    if (this.#parts.standing().config === undefined) {
      await checkChoice(this.directory, checkConfig(request.config));
    }
    const { config } = await this.#arrival.admit(request);
    this.#parts.log("info", "tc.cluster.joined", { cluster_id: config?.clusterId });
    this.#steward.wake();
    return this.standing({});
  }

  async close({ joinsFrom = 0 }: { joinsFrom?: number | undefined }): Promise<{ open: number }> {
    if (joinsFrom > latestMark(this.#parts)) {
      throw failure("txn_pending", "that is younger than this island's --tc-decision-retention");
    }
    await this.#parts.book.change(undefined, (now) => raiseWatermarks(now, { joinsFrom }));
    this.#open = (await this.#txns.undecidedIds()).filter((txnId) =>
      isOlder(txnId, joinsFrom),
    ).length;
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
