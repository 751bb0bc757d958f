/** The known islands and witnesses: what each last reported of itself, and how to call it. */
import { failure, LockdApiError } from "../../../../api/errors.ts";
import type {
  AcceptorReport,
  Islands,
  Voter,
  VoterConfig,
  VotingStore,
} from "../../../../api/islands.ts";
import { islandCalls } from "../../../../api/operations/islands.ts";
import { methodsOf, type PlainOperation } from "../../../../api/operations/operation.ts";
import { voterIn } from "../../api/island-health.ts";
import type { ListedServer } from "../../ports/island-list.ts";
import type { IslandServices, PolledIsland } from "./dependencies.ts";
import { DuplicateStores, withoutAliases } from "./duplicate-stores.ts";
import { type WitnessDependencies, Witnesses } from "./witnesses.ts";

export interface PeerStatus<Report extends AcceptorReport = AcceptorReport> {
  readonly report: Report;
  readonly seenAtMs: number;
  /** False if the last attempt failed. */
  readonly isReachable: boolean;
}

export interface Poll {
  /** The islands that responded, this one included, in the order of their endpoints. */
  readonly islands: readonly PolledIsland[];
  /**
   * The endpoints of these islands, standbys included. A passive server that names no owner is not
   * among them: it may be one more island, about to start.
   */
  readonly responded: ReadonlySet<string>;
  /** The servers that responded, standbys included. */
  readonly servers: readonly ListedServer[];
}

type RemoteIsland = Pick<Islands, "vote" | "book" | "standing" | "admit" | "close">;

type Dependencies = Pick<
  IslandServices,
  "node" | "peers" | "backendHash" | "acceptor" | "acceptorState" | "log"
> &
  WitnessDependencies;

export class Directory {
  readonly witnesses: Witnesses;
  readonly duplicates: DuplicateStores;
  /** URLs of the witnesses that failed the last poll, whether or not they have ever responded. */
  readonly #unreachableWitnesses = new Set<string>();
  /** The servers of `--join` that did not respond to the last poll. */
  awaited: readonly string[] = [];
  /** The servers that refused this server's certificate in the last poll. */
  refusing: readonly string[] = [];
  /** The servers that presented an expired certificate in the last poll. */
  expired: readonly string[] = [];
  readonly #deps: Dependencies;
  readonly #own: RemoteIsland;
  /** By backend hash. */
  readonly #islands = new Map<string, PeerStatus<PolledIsland>>();
  /** By URL. */
  readonly #witnesses = new Map<string, PeerStatus>();
  /** Of the servers of `--join`: the endpoints that have responded, and their backend hashes. */
  readonly #responded = new Set<string>();
  readonly #listed = new Set<string>();
  /** By endpoint, standbys included: the backend hash of the island that last responded there. */
  readonly #hashes = new Map<string, string>();

  constructor(deps: Dependencies, own: RemoteIsland) {
    this.#deps = deps;
    this.#own = own;
    this.witnesses = new Witnesses(deps);
    this.duplicates = new DuplicateStores(deps);
  }

  get islands(): ReadonlyMap<string, PeerStatus<PolledIsland>> {
    return this.#islands;
  }

  /** The servers of `--join` that have not responded since this server started. */
  get neverResponded(): readonly string[] {
    return this.#deps.node.join.filter((endpoint) => !this.#responded.has(endpoint));
  }

  /** The witnesses that are voters, and at the last poll were silent or were another store. */
  get silentWitnesses(): readonly string[] {
    const voters = this.#deps.acceptorState().config?.voters ?? [];
    return voters.flatMap(({ store, storeId }) => {
      if (store === undefined) return [];
      const found = this.#witnesses.get(store)?.report.storeId ?? storeId;
      return this.#unreachableWitnesses.has(store) || found !== storeId ? store : [];
    });
  }

  /** The islands that were last seen in this cluster. */
  membersOf({ clusterId }: VoterConfig): readonly string[] {
    const isIn = ({ report }: PeerStatus): boolean => report.config?.clusterId === clusterId;
    return [...this.#islands].filter(([, seen]) => isIn(seen)).map(([hash]) => hash);
  }

  /**
   * True for a cluster of one island that `--join` does not name. That island is to join the listed
   * ones, and not the other way round.
   */
  isUnlistedSingle(config: VoterConfig): boolean {
    const members = this.membersOf(config);
    return members.length <= 1 && !members.some((hash) => this.#listed.has(hash));
  }

  /** True if this island, or one that `--join` names, is in that cluster or has a vote there. */
  isListed(config: VoterConfig): boolean {
    const voters = config.voters.flatMap(({ backendHash }) => backendHash ?? []);
    return [...this.membersOf(config), ...voters].some(
      (hash) => hash === this.#deps.backendHash || this.#listed.has(hash),
    );
  }

  /**
   * True if no island of `--join` has a cluster, and this is the one that would bootstrap theirs.
   */
  get isBootstrapper(): boolean {
    const listed = [...this.#listed].flatMap((hash) => this.#islands.get(hash)?.report ?? []);
    return listed.every(({ config, endpoint }) => !config && endpoint >= this.#deps.node.self);
  }

  statusOf({ backendHash = "", store }: Omit<Voter, "storeId">): PeerStatus | undefined {
    return store === undefined ? this.#islands.get(backendHash) : this.#witnesses.get(store);
  }

  /** The voter's last report, if it responded to the last poll and still has the same store id. */
  liveReport(voter: Voter): AcceptorReport | undefined {
    const seen = this.statusOf(voter);
    return seen?.isReachable && seen.report.storeId === voter.storeId ? seen.report : undefined;
  }

  /** True for an island that is known to belong to another cluster, or to none yet. */
  isOutsideCluster(backendHash: string): boolean {
    const seen = this.#islands.get(backendHash);
    const own = this.#deps.acceptorState().config?.clusterId;
    if (seen === undefined || backendHash === this.#deps.backendHash) return false;
    return seen.report.config?.clusterId !== own;
  }

  /**
   * As `isOutsideCluster`, and true for a duplicate. Such a server cannot coordinate for this
   * cluster, even if it is the leader.
   */
  isOutsideClusterAt(endpoint: string): boolean {
    if (this.duplicates.endpoints.includes(endpoint)) return true;
    const seen = [...this.#islands.values()].find(({ report }) => report.endpoint === endpoint);
    return seen !== undefined && this.isOutsideCluster(seen.report.backendHash);
  }

  /** An island's endpoints: first the one at which it last responded, then the registered ones. */
  endpointsOf(backendHash: string): readonly string[] {
    const seen = this.#islands.get(backendHash)?.report.endpoint;
    const listed = this.#listedAs(backendHash).map(({ endpoint }) => endpoint);
    // A duplicate registers under the same hash, but is never listed.
    const registered = (this.#deps.node.backends().get(backendHash) ?? [])
      .filter((one) => listed.length === 0 || listed.includes(one))
      .filter((one) => !this.duplicates.endpointsOf(backendHash).includes(one));
    const known = [...new Set([...(seen === undefined ? [] : [seen]), ...registered])];
    if (known.length > 0) return known;
    return listed.length > 0 ? listed : this.#formerOf(backendHash).map(({ endpoint }) => endpoint);
  }

  /** As `endpointsOf`, with the standbys, and without endpoints that another island has taken. */
  serversOf(backendHash: string): readonly string[] {
    const listed = this.#listedAs(backendHash).map(({ endpoint }) => endpoint);
    const all = new Set([...this.endpointsOf(backendHash), ...listed]);
    for (const [endpoint, hash] of this.#hashes) {
      if (hash === backendHash) all.add(endpoint);
      else all.delete(endpoint);
    }
    // An island that has replaced one with the same hash does not inherit that one's addresses.
    const { former = [] } = this.#deps.node.islandList?.current ?? {};
    for (const { endpoint } of listed.length > 0 ? former : []) {
      if (!listed.includes(endpoint)) all.delete(endpoint);
    }
    return [...all].filter((one) => !this.duplicates.endpointsOf(backendHash).includes(one));
  }

  /**
   * The name that an island last reported, or else the one in this server's list. A store loses its
   * name to the one that has replaced it at its address, as after a restore.
   */
  islandName(backendHash: string): string | undefined {
    if (backendHash === this.#deps.backendHash) return this.#deps.node.islandName;
    const { name, endpoint = "" } = this.#islands.get(backendHash)?.report ?? {};
    const successor = this.#hashes.get(endpoint) ?? backendHash;
    const isReplaced =
      successor !== backendHash && this.#islands.get(successor)?.report.name === name;
    return isReplaced ? undefined : (name ?? this.#listedName(backendHash));
  }

  #listedName(backendHash: string): string | undefined {
    const { node, acceptorState } = this.#deps;
    const [listed, ...others] = this.#listedAs(backendHash).map(({ name }) => name);
    // Releases before 0.7.0 have listed duplicates under the island's hash.
    if (listed !== undefined) return others.every((name) => name === listed) ? listed : undefined;
    if (!acceptorState().config?.islands.includes(backendHash)) return undefined;
    // An island has only former entries if another has taken its address while it is down.
    const { name } = this.#formerOf(backendHash)[0] ?? {};
    return node.islandList?.current.servers.some((one) => one.name === name) ? undefined : name;
  }

  /** An island or witness in messages. A name that several islands have would say too little. */
  readonly nameOf = (voter: Omit<Voter, "storeId">): string => {
    const { backendHash = "" } = voter;
    const known = [backendHash, ...(this.#deps.acceptorState().config?.islands ?? [])];
    const islands = [...new Set(known)].map((hash) => {
      return { backendHash: hash, name: this.islandName(hash) };
    });
    return voterIn({ islands }, voter);
  };

  #listedAs(backendHash: string): readonly ListedServer[] {
    const { servers = [] } = this.#deps.node.islandList?.current ?? {};
    return servers.filter((one) => one.backendHash === backendHash);
  }

  /** The newest first. */
  #formerOf(backendHash: string): readonly ListedServer[] {
    const { former = [] } = this.#deps.node.islandList?.current ?? {};
    return former.filter((one) => one.backendHash === backendHash).reverse();
  }

  /** For each unreachable island: the island of `present` that responds at its last endpoint. */
  successorsAmong(present: readonly PolledIsland[]): ReadonlyMap<string, string> {
    const { islands = [] } = this.#deps.acceptorState().config ?? {};
    const absent = islands.filter((hash) => this.#islands.get(hash)?.isReachable !== true);
    return new Map(
      absent.flatMap((hash) => {
        const other = present.find(({ endpoint }) => endpoint === this.endpointsOf(hash)[0]);
        return other === undefined ? [] : [[hash, other.backendHash]];
      }),
    );
  }

  /** Asks every known server for the acceptor state of its store. Never rejects. */
  async pollIslands(): Promise<Poll> {
    const { node } = this.#deps;
    const { duplicates } = this;
    const responded = new Set<string>();
    const owners = new Map<string, string>();
    const doubtful = new Set<string>();
    const refusing: string[] = [];
    const expired: string[] = [];
    const ask = async (endpoint: string): Promise<readonly PolledIsland[]> => {
      try {
        const found = await (endpoint === node.self
          ? this.#own.standing({})
          : this.callAt(endpoint, islandCalls.standing, {}));
        responded.add(endpoint);
        const island = { ...found, backendHash: found.backendHash ?? "", endpoint };
        if (duplicates.note(island)) this.noteIsland(island);
        else doubtful.add(island.backendHash);
        return [island];
      } catch (error) {
        const { cause } = error as { cause?: { by?: string; isExpired?: boolean } };
        if (cause?.by === "them") refusing.push(endpoint);
        if (cause?.isExpired === true) expired.push(endpoint);
        const isPassive = error instanceof LockdApiError && error.code === "node_passive";
        if (isPassive && error.leaderEndpoint) owners.set(endpoint, error.leaderEndpoint);
        else this.#deps.log("debug", "tc.island.silent", { endpoint, error: String(error) });
        return [];
      }
    };
    const found = (await Promise.all(this.#endpointsToPoll().map(ask))).flat();
    const current = withoutAliases(found, node.liveMembers());
    const islands = duplicates.originalsAmong(current);
    for (const one of found) if (!islands.includes(one)) doubtful.add(one.backendHash);
    for (const one of islands) if (doubtful.has(one.backendHash)) this.noteIsland(one);
    for (const [standby, owner] of owners) {
      duplicates.forget(standby);
      if (responded.has(owner)) responded.add(standby);
    }
    const servers = [...responded].flatMap((endpoint) => {
      const owner = current.find((one) => one.endpoint === (owners.get(endpoint) ?? endpoint));
      if (!owner || duplicates.endpointsOf(owner.backendHash).includes(owner.endpoint)) return [];
      return { endpoint, name: owner.name, backendHash: owner.backendHash };
    });
    for (const { endpoint, backendHash: hash } of servers) {
      this.#hashes.set(endpoint, hash);
      // The list keeps retired servers. Nothing waits for one once its island has responded.
      for (const other of this.#listedAs(hash)) responded.add(other.endpoint);
    }
    for (const endpoint of node.join) if (responded.has(endpoint)) this.#responded.add(endpoint);
    const listed = node.join.map((endpoint) => owners.get(endpoint) ?? endpoint);
    for (const one of found) if (listed.includes(one.endpoint)) this.#listed.add(one.backendHash);
    for (const [hash, seen] of this.#islands) {
      const isReachable = islands.some((one) => one.backendHash === hash);
      if (!isReachable) this.#islands.set(hash, { ...seen, isReachable });
    }
    this.refusing = refusing;
    this.expired = expired;
    this.awaited = node.join.filter((endpoint) => !responded.has(endpoint));
    return { islands, responded, servers };
  }

  #endpointsToPoll(): readonly string[] {
    const { node, backendHash, acceptorState } = this.#deps;
    const others = (acceptorState().config?.islands ?? []).filter((hash) => hash !== backendHash);
    const known = others.flatMap((hash) => this.endpointsOf(hash));
    const doubtful = [...this.duplicates.endpoints, ...this.duplicates.possibleOriginals];
    const all = [node.self, ...node.liveMembers(), ...node.join, ...known, ...doubtful];
    return [...new Set(all)].sort();
  }

  noteIsland(report: PolledIsland): void {
    const seen = { report, seenAtMs: this.#deps.clock.wallMs(), isReachable: true };
    this.#islands.set(report.backendHash, seen);
  }

  /** Reads a witness's acceptor state; undefined if it does not respond. */
  async pollWitness(url: string): Promise<AcceptorReport | undefined> {
    const before = this.#witnesses.get(url);
    try {
      const report = await this.witnesses.at(url).standing({});
      this.#unreachableWitnesses.delete(url);
      this.#witnesses.set(url, {
        report,
        seenAtMs: this.#deps.clock.wallMs(),
        isReachable: true,
      });
      return report;
    } catch (error) {
      // A server that stops has aborted the call itself.
      if (this.#deps.ended.aborted) return undefined;
      if (before !== undefined) this.#witnesses.set(url, { ...before, isReachable: false });
      const level = this.#unreachableWitnesses.has(url) ? "debug" : "warn";
      this.#unreachableWitnesses.add(url);
      this.#deps.log(level, "tc.witness.silent", { store: url, error: String(error) });
      return undefined;
    }
  }

  storeOf({ backendHash = "", store }: Omit<Voter, "storeId">): VotingStore {
    return store === undefined ? this.island(backendHash) : this.witnesses.at(store);
  }

  island(backendHash: string): RemoteIsland {
    if (backendHash === this.#deps.backendHash) return this.#own;
    return methodsOf(islandCalls, (operation, request) =>
      this.callIsland(backendHash, operation, request),
    );
  }

  /**
   * Tries the island's endpoints one after another, until a server responds that is not a standby.
   */
  async callIsland<Request, Result>(
    backendHash: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
  ): Promise<Result> {
    let last: unknown = failure(
      "tc_unavailable",
      `no endpoint of ${this.nameOf({ backendHash })} is known`,
    );
    for (const endpoint of this.endpointsOf(backendHash)) {
      try {
        return await this.callAt(endpoint, operation, request);
      } catch (error) {
        if (error instanceof LockdApiError && error.status < 500) throw error;
        last = error;
      }
    }
    throw last;
  }

  callAt<Request, Result>(
    endpoint: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
  ): Promise<Result> {
    const { peers, fanOut, ended } = this.#deps;
    return peers.call(endpoint, operation, request, { timeoutMs: fanOut.timeoutMs, signal: ended });
  }
}
