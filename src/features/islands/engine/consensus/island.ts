/**
 * One island's part in consensus: connects its acceptor, proposer and membership reconciler, and
 * responds to the calls of other islands. Exists only in a server with `--self`.
 */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import { isOlder } from "../../../../engine/txn-ids.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Meter } from "../../../../ports/metrics.ts";
import type { Random } from "../../../../ports/random.ts";
import type { Telemetry } from "../../../../ports/telemetry.ts";
import type { IslandOptions } from "../../ports/peers.ts";
import { standaloneError } from "../membership/dependencies.ts";
import { Acceptor, reportOf, UnlearnedVotes } from "./acceptor.ts";
import { type AcceptorState, isLeaving, openState, raiseWatermarks } from "./acceptor-state.ts";
import { checkInvitation, Newcomer, recordCluster } from "./admission.ts";
import { checkConfig } from "./checked-votes.ts";
import { Departures } from "./departures.ts";
import type { IslandServices } from "./dependencies.ts";
import { Directory, type PeerStatus } from "./directory.ts";
import { FailureDetector } from "./failure-detector.ts";
import { MembershipReconciler } from "./membership-reconciler.ts";
import { OperatorChanges } from "./operator-changes.ts";
import { Proposer } from "./proposer.ts";
import { Reconfigurer } from "./reconfiguration.ts";
import type { VoteRecords } from "./vote-records.ts";
import { isAlone, isVoting } from "./voters.ts";
import { latestWatermark } from "./watermarks.ts";

/** What consensus needs to know of the island's transactions. */
export interface IslandTransactions {
  /** The undecided distributed transactions that have participants on this island. */
  undecidedIds(): Promise<readonly string[]>;
  inDoubtCount(): number;
  /** Called when this island's acceptor has durably learned an outcome. */
  onLearned(txnId: string, state: api.Outcome): void;
  /** Called when the leader falls silent, and when it responds again. */
  wake(): void;
}

interface Dependencies {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly meter: Pick<Meter, "observe">;
  readonly backendHash: string;
  readonly retentionMs: number;
  readonly votes: VoteRecords;
  readonly transactions: IslandTransactions;
  readonly leased: { distributedIds(nowMs: number): readonly string[] };
  readonly keys: { nowMs(): number };
}

export class Island implements api.Islands {
  readonly options: IslandOptions;
  readonly backendHash: string;
  readonly clock: Clock;
  readonly acceptor: Acceptor;
  readonly unlearned: UnlearnedVotes;
  readonly directory: Directory;
  readonly proposer: Proposer;
  readonly detector: FailureDetector;
  readonly #services: IslandServices;
  readonly #txns: IslandTransactions;
  readonly #reconciler: MembershipReconciler;
  readonly #newcomer: Newcomer;
  readonly #operator: OperatorChanges;
  readonly #departures: Departures;
  readonly #ending = new AbortController();
  #acceptorState: AcceptorState | undefined;
  #running: Promise<void> | undefined;
  #open = 0;

  constructor(deps: Dependencies, options: IslandOptions) {
    const { clock, random, telemetry, meter, backendHash, retentionMs, transactions } = deps;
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
      onStateChange: (acceptorState) => {
        this.#acceptorState = acceptorState;
      },
    });
    const services: IslandServices = {
      ...options,
      clock,
      random,
      backendHash,
      retentionMs,
      acceptor: this.acceptor,
      ended: this.#ending.signal,
      acceptorState: () => this.#acceptorState ?? notStarted(),
      observeVote: ({ store, backendHash: hash = "" }, ms) =>
        meter.observe("tc.vote.duration_ms", [store ?? hash], ms),
      log: (level, event, fields) => telemetry[level]("tc.voters", event, fields),
    };
    this.#services = services;
    this.#txns = transactions;
    const directory = new Directory(services, {
      vote: (request) => this.vote(request),
      book: (request) => this.book(request),
      standing: (request) => this.#report(request),
      admit: (request) => this.admit(request),
      close: (request) => this.close(request),
    });
    const onOutdated = (): void => this.#reconciler.onOutdated();
    const proposer = new Proposer({ ...services, directory, onOutdated });
    const reconfigurer = new Reconfigurer({ ...services, directory, proposer });
    const reconciler = new MembershipReconciler({
      ...services,
      directory,
      proposer,
      reconfigurer,
      addWitness: (config) => this.#operator.addWitness(config, options.witness),
      departures: () => this.#departures,
    });
    this.directory = directory;
    this.proposer = proposer;
    this.detector = new FailureDetector(services, (endpoint) => {
      if (endpoint === options.node.liveLeader()?.endpoint) transactions.wake();
    });
    this.#reconciler = reconciler;
    this.#newcomer = new Newcomer(services, () => transactions.undecidedIds());
    this.#operator = new OperatorChanges({ ...services, directory, reconfigurer, reconciler });
    this.#departures = new Departures({
      ...services,
      directory,
      proposer,
      operator: this.#operator,
      undecidedIds: () => transactions.undecidedIds(),
      leasedIds: () => deps.leased.distributedIds(deps.keys.nowMs()),
    });
  }

  /** Aborted when the engine closes. */
  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** The newest voter configuration that this store knows; undefined before it is in a cluster. */
  get config(): api.VoterConfig | undefined {
    return this.#services.acceptorState().config;
  }

  /** When this island left a cluster, unless it has joined one since. */
  get leftAt(): number | undefined {
    return this.#services.acceptorState().leftAt;
  }

  /** True if this server's decisions may reach further than its own store. */
  get hasOthers(): boolean {
    return this.config === undefined || this.config.islands.length > 1;
  }

  /** `changed` is called when members or leader change. @throws store errors */
  async start(changed: () => void): Promise<void> {
    const { acceptor, node, place, isRestored, backendHash, random, ended, log } = this.#services;
    if (backendHash === "") throw failure("backend_hash_unavailable", "the store has no name");
    const isOnly = node.join.every((endpoint) => endpoint === node.self);
    const openOptions = { place, isRestored, backendHash, isOnly, newId: random.uuid() };
    let before: AcceptorState | undefined;
    const acceptorState = await acceptor.votes.changeAcceptorState((stored) => {
      before ??= stored;
      return openState(stored, openOptions);
    });
    this.#acceptorState = acceptorState;
    if (before !== undefined && isVoting(before) && !isVoting(acceptorState)) {
      const reason = isRestored ? "it was restored" : `it was at ${before.place}`;
      log("warn", "tc.vote.lost", { reason, advice: "the other voters admit it anew" });
    }
    if (acceptorState.isApart === true && !node.isInvitedBack) await node.detach();
    const active = {
      backendHash,
      records: acceptor.votes.records,
      storeId: () => this.#services.acceptorState().storeId,
      status: () => islandsStatus(this.#services, this),
      rejoin: () => this.#departures.rejoin(),
    };
    const onChange = (): void => {
      this.#reconciler.wake();
      changed();
    };
    await node.activate(active, onChange, ended);
    this.#running = this.#reconciler.run();
  }

  async stop(): Promise<void> {
    this.#ending.abort();
    this.proposer.retain([]);
    await this.#running;
    await this.directory.witnesses.retain([]);
  }

  async status(): Promise<api.IslandsStatus> {
    return islandsStatus(this.#services, this);
  }

  vote(request: api.VoteRequest): Promise<api.VoteResult> {
    return this.acceptor.vote(request);
  }

  async book(request: api.BookRequest): Promise<api.BookPage> {
    const page = await this.acceptor.book(request);
    if (request.last === true) this.#reconciler.wake();
    return page;
  }

  /** An island that is standalone does not respond, so that no other island invites it. */
  standing(request: api.AcceptorReportRequest): Promise<api.AcceptorReport> {
    return this.options.node.isStandalone
      ? Promise.reject(standaloneError())
      : this.#report(request);
  }

  async #report({ withHeld }: api.AcceptorReportRequest): Promise<api.AcceptorReport> {
    const held = withHeld === true ? await this.#txns.undecidedIds() : undefined;
    const server = { name: this.options.node.islandName, version: this.options.version };
    const counts = { ...server, open: this.#open, inDoubt: this.#txns.inDoubtCount(), held };
    const { silentWitnesses } = this.directory;
    const onlyJoins = this.options.onlyJoins || undefined;
    const acceptorState = this.#services.acceptorState();
    const { departures = [], leftAt } = acceptorState;
    const leaving = { departures, hasLeft: leftAt !== undefined };
    return { ...reportOf(acceptorState), ...counts, silentWitnesses, onlyJoins, ...leaving };
  }

  async admit(request: api.AdmitRequest): Promise<api.AcceptorReport> {
    if (this.#services.acceptorState().config === undefined) {
      // The list may still name a removed island, which an empty store would wait for.
      await this.#services.node.recordServers(checkConfig(request.config), []);
      await checkInvitation(this.directory, checkConfig(request.config));
    }
    await recordCluster(this.#services, this.directory, checkConfig(request.config));
    const { config } = await this.#newcomer.admit(request);
    this.#services.log("info", "tc.cluster.joined", { cluster_id: config?.clusterId });
    this.#reconciler.wake();
    return this.standing({});
  }

  async close({ joinsFrom = 0 }: { joinsFrom?: number | undefined }): Promise<{ open: number }> {
    if (joinsFrom > latestWatermark(this.#services)) {
      throw failure("txn_pending", "that is younger than this island's --tc-decision-retention");
    }
    await this.acceptor.change(undefined, (now) => raiseWatermarks(now, { joinsFrom }));
    const undecided = await this.#txns.undecidedIds();
    this.#open = undecided.filter((txnId) => isOlder(txnId, joinsFrom)).length;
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

  async depart(request: api.DepartRequest & api.DepartOptions): Promise<api.DepartResult> {
    return this.#departures.depart(request);
  }

  async recordDeparture(request: api.DepartureRequest): Promise<api.DepartureResult> {
    return this.#departures.record(request);
  }
}

function notStarted(): never {
  throw failure("txn_coordinator_unavailable", "this island has not started");
}

/** The status of the cluster (`lockd tc list`), from this server's last polls. */
function islandsStatus(deps: IslandServices, { directory, proposer }: Island): api.IslandsStatus {
  const { node, backendHash: own } = deps;
  const { config, joinsFrom, votesFrom } = deps.acceptorState();
  const leader = node.liveLeader();
  // The last poll of an island that has just left may still show its former cluster.
  const reachable = [...directory.islands].filter(
    ([, seen]) => seen.isReachable && !node.isStandalone,
  );
  const hashes = new Set([...(config?.islands ?? []), ...reachable.map(([hash]) => hash)]);
  const islands = [...hashes].map((backendHash): api.IslandPeerStatus => {
    const seen = directory.islands.get(backendHash);
    const voter = config?.voters.find((one) => one.backendHash === backendHash);
    const { open = 0, inDoubt = 0 } = seen?.report ?? {};
    const [endpoint] = directory.endpointsOf(backendHash);
    const name = directory.islandName(backendHash);
    const address = { backendHash, name, endpoint, endpoints: directory.serversOf(backendHash) };
    const lag = proposer.lagOf(backendHash);
    const copies = directory.duplicates.endpointsOf(backendHash);
    const troubles = {
      copies: copies.length > 0 ? copies : undefined,
      leaving: isLeaving(deps.acceptorState(), backendHash) || undefined,
      refuses: address.endpoints.some((one) => directory.refusing.includes(one)) || undefined,
      expired: address.endpoints.some((one) => directory.expired.includes(one)) || undefined,
    };
    // A silent server may be down for an upgrade, so its last report does not count.
    const reported = seen?.isReachable ? seen.report.version : undefined;
    const version = backendHash === own ? deps.version : reported;
    const status = peerStatusOf(config, voter, seen);
    return { ...address, ...status, open, inDoubt, lag, ...troubles, version };
  });
  const witnesses = (config?.voters ?? []).flatMap((voter): api.WitnessPeerStatus[] => {
    const { store } = voter;
    if (!store) return [];
    const silentTo = reachable
      .filter(([hash, { report }]) => hash !== own && report.silentWitnesses?.includes(store))
      .map(([hash]) => hash);
    const seen = peerStatusOf(config, voter, directory.statusOf(voter));
    if (seen.reachable && directory.silentWitnesses.includes(store)) silentTo.push(own);
    return [{ store, ...seen, ...(silentTo.length > 0 ? { silentTo } : {}) }];
  });
  const { conflicting } = directory.duplicates;
  return {
    backendHash: own,
    name: node.islandName,
    selfEndpoint: node.self,
    config,
    joinsFrom,
    votesFrom,
    leaderEndpoint: leader?.endpoint,
    term: leader?.term,
    leaderExpiresAtMs: leader?.expiresAtMs,
    left: node.isStandalone ? "island" : node.hasLeft ? "server" : undefined,
    members: node.liveMembers(),
    awaited: directory.awaited,
    duplicates: conflicting.length > 0 ? conflicting : undefined,
    retentionSeconds: toSeconds(deps.retentionMs),
    islands,
    witnesses,
  };
}

function peerStatusOf(
  config: api.VoterConfig | undefined,
  voter: api.Voter | undefined,
  seen: PeerStatus | undefined,
): api.VoterPeerStatus {
  return {
    role: roleOf(config, voter, seen?.report),
    reachable: seen?.isReachable ?? false,
    seenAtMs: seen?.seenAtMs,
    epoch: seen?.report.config?.epoch ?? 0,
  };
}

function roleOf(
  config: api.VoterConfig | undefined,
  voter: api.Voter | undefined,
  seen: api.AcceptorReport | undefined,
): api.IslandRole {
  if (seen === undefined) return voter === undefined ? "member" : "voter";
  if (seen.config === undefined || seen.config.clusterId !== config?.clusterId) {
    const isFree = [seen.config, config].some((one) => one === undefined || isAlone(one));
    return isFree ? "joining" : "foreign";
  }
  if (voter === undefined) return "member";
  const hasBegun = seen.storeId === voter.storeId && seen.votedEpoch >= config.epoch;
  return hasBegun ? "voter" : "catching up";
}
