/** The known islands and witnesses: what each last reported of itself, and how to call it. */
import { failure, LockdApiError } from "../../api/errors.ts";
import type { Islands, StoreStanding, Voter, VoterConfig, VotingStore } from "../../api/islands.ts";
import { islandCalls } from "../../api/operations/islands.ts";
import { carried, type PlainOperation } from "../../api/operations/operation.ts";
import type { IslandParts, Sighted } from "./island-parts.ts";
import { isAmong, nameOf } from "./voters.ts";
import { Witnesses } from "./witnesses.ts";

export interface Sighting<Standing extends StoreStanding = StoreStanding> {
  readonly standing: Standing;
  readonly seenAtMs: number;
  /** False if the last attempt failed. */
  readonly isReachable: boolean;
}

export interface Poll {
  /** The islands that responded, this one included, in the order of their endpoints. */
  readonly islands: readonly Sighted[];
  /**
   * The endpoints of these islands, standbys included. A passive server that names no owner is not
   * among them: it may be one more island, about to start.
   */
  readonly answered: ReadonlySet<string>;
}

type RemoteIsland = Pick<Islands, "vote" | "book" | "standing" | "admit" | "close">;

export class Directory {
  readonly witnesses: Witnesses;
  /** URLs of the witnesses that failed the last poll, whether or not they have ever responded. */
  readonly #silent = new Set<string>();
  /** The servers of `--join` that did not respond to the last poll. */
  awaited: readonly string[] = [];
  readonly #parts: IslandParts;
  readonly #own: RemoteIsland;
  /** By backend hash. */
  readonly #islands = new Map<string, Sighting<Sighted>>();
  /** By URL. */
  readonly #witnesses = new Map<string, Sighting>();
  /** Of the servers of `--join`: the endpoints that have responded, and their backend hashes. */
  readonly #heard = new Set<string>();
  readonly #listed = new Set<string>();

  constructor(parts: IslandParts, own: RemoteIsland) {
    this.#parts = parts;
    this.#own = own;
    this.witnesses = new Witnesses(parts);
  }

  get islands(): ReadonlyMap<string, Sighting<Sighted>> {
    return this.#islands;
  }

  /** The servers of `--join` that have not responded since this server started. */
  get unheard(): readonly string[] {
    return this.#parts.node.join.filter((endpoint) => !this.#heard.has(endpoint));
  }

  /** The witnesses that are voters, and did not respond to the last poll. */
  get silentWitnesses(): readonly string[] {
    const voters = this.#parts.standing().config?.voters ?? [];
    return [...this.#silent].filter((url) => voters.some(({ store }) => store === url));
  }

  /** The islands that were last seen in this cluster. */
  membersOf({ clusterId }: VoterConfig): readonly string[] {
    const isIn = ({ standing }: Sighting): boolean => standing.config?.clusterId === clusterId;
    return [...this.#islands].filter(([, seen]) => isIn(seen)).map(([hash]) => hash);
  }

  /**
   * True for a cluster of one island that `--join` does not name. That island is to join the listed
   * ones, and not the other way round.
   */
  isOutsider(config: VoterConfig): boolean {
    const members = this.membersOf(config);
    return members.length <= 1 && !members.some((hash) => this.#listed.has(hash));
  }

  /** True if this island, or one that `--join` names, is in that cluster or has a vote there. */
  isListed(config: VoterConfig): boolean {
    const voters = config.voters.flatMap(({ backendHash }) => backendHash ?? []);
    return [...this.membersOf(config), ...voters].some(
      (hash) => hash === this.#parts.backendHash || this.#listed.has(hash),
    );
  }

  /**
   * True if no island of `--join` has a cluster, and this is the one that would bootstrap theirs.
   */
  get isFounder(): boolean {
    const listed = [...this.#listed].flatMap((hash) => this.#islands.get(hash)?.standing ?? []);
    return listed.every(({ config, endpoint }) => !config && endpoint >= this.#parts.node.self);
  }

  sighting({ backendHash = "", store }: Omit<Voter, "storeId">): Sighting | undefined {
    return store === undefined ? this.#islands.get(backendHash) : this.#witnesses.get(store);
  }

  /** The voter's last report, if it responded to the last poll and still has the same store id. */
  present(voter: Voter): StoreStanding | undefined {
    const seen = this.sighting(voter);
    return seen?.isReachable && seen.standing.storeId === voter.storeId ? seen.standing : undefined;
  }

  /** True for an island that is known to belong to another cluster, or to none yet. */
  isStranger(backendHash: string): boolean {
    const seen = this.#islands.get(backendHash);
    const own = this.#parts.standing().config?.clusterId;
    if (seen === undefined || backendHash === this.#parts.backendHash) return false;
    return seen.standing.config?.clusterId !== own;
  }

  /**
   * As `isOutsideCluster`. Such a server cannot ask this cluster's voters, even if it is the
   * leader.
   */
  isStrangerAt(endpoint: string): boolean {
    const seen = [...this.#islands.values()].find(({ standing }) => standing.endpoint === endpoint);
    return seen !== undefined && this.isStranger(seen.standing.backendHash);
  }

  /** An island's endpoints: first the one at which it last responded, then the registered ones. */
  endpointsOf(backendHash: string): readonly string[] {
    const seen = this.#islands.get(backendHash)?.standing.endpoint;
    const registered = this.#parts.node.backends().get(backendHash) ?? [];
    return [...new Set([...(seen === undefined ? [] : [seen]), ...registered])];
  }

  /** Asks every known server for the acceptor state of its store. Never rejects. */
  async pollIslands(): Promise<Poll> {
    const { node, backendHash, standing } = this.#parts;
    const others = (standing().config?.islands ?? []).filter((hash) => hash !== backendHash);
    const known = others.flatMap((hash) => this.endpointsOf(hash));
    const endpoints = [
      ...new Set([node.self, ...node.liveMembers(), ...node.join, ...known]),
    ].sort();
    const answered = new Set<string>();
    const owners = new Map<string, string>();
    const ask = async (endpoint: string): Promise<readonly Sighted[]> => {
      try {
        const found = await (endpoint === node.self
          ? this.#own.standing({})
          : this.#call(endpoint, islandCalls.standing, {}));
        answered.add(endpoint);
        return [this.noteIsland({ ...found, backendHash: found.backendHash ?? "", endpoint })];
      } catch (error) {
        const isPassive = error instanceof LockdApiError && error.code === "node_passive";
        if (isPassive && error.leaderEndpoint) owners.set(endpoint, error.leaderEndpoint);
        else this.#parts.log("debug", "tc.island.silent", { endpoint, error: String(error) });
        return [];
      }
    };
    const found = (await Promise.all(endpoints.map(ask))).flat();
    for (const [standby, owner] of owners) if (answered.has(owner)) answered.add(standby);
    for (const endpoint of node.join) if (answered.has(endpoint)) this.#heard.add(endpoint);
    const listed = node.join.map((endpoint) => owners.get(endpoint) ?? endpoint);
    for (const one of found) if (listed.includes(one.endpoint)) this.#listed.add(one.backendHash);
    const byHash = Map.groupBy(found, (island) => island.backendHash);
    const islands = [...byHash.values()].flatMap((same) => this.#original(same));
    for (const [hash, seen] of this.#islands) {
      if (!byHash.has(hash)) this.#islands.set(hash, { ...seen, isReachable: false });
    }
    this.awaited = node.join.filter((endpoint) => !answered.has(endpoint));
    return { islands, answered };
  }

  noteIsland(island: Sighted): Sighted {
    const seen = { standing: island, seenAtMs: this.#parts.clock.wallMs(), isReachable: true };
    this.#islands.set(island.backendHash, seen);
    return island;
  }

  /**
   * Picks the original among servers with one backend hash. A copy of a store has the hash of its
   * original, and must not receive the calls that are meant for the original.
   */
  #original(same: readonly Sighted[]): readonly Sighted[] {
    const voters = this.#parts.standing().config?.voters ?? [];
    const own = same.find(({ endpoint }) => endpoint === this.#parts.node.self);
    const voter = same.find((island) => isAmong(voters, island));
    const one = own ?? voter ?? same.find(({ config }) => config !== undefined) ?? same[0];
    if (one === undefined || same.length === 1) return same;
    if (same.some(({ storeId }) => storeId !== one.storeId)) {
      const endpoints = same.map(({ endpoint }) => endpoint).join(" ");
      const advice = "a store and its copy are both served; stop one";
      this.#parts.log("error", "tc.island.twice", { endpoints, advice });
    }
    return [this.noteIsland(one)];
  }

  /** Reads a witness's acceptor state; undefined if it does not respond. */
  async pollWitness(url: string): Promise<StoreStanding | undefined> {
    const before = this.#witnesses.get(url);
    try {
      const standing = await this.witnesses.at(url).standing({});
      this.#silent.delete(url);
      this.#witnesses.set(url, {
        standing,
        seenAtMs: this.#parts.clock.wallMs(),
        isReachable: true,
      });
      return standing;
    } catch (error) {
      if (before !== undefined) this.#witnesses.set(url, { ...before, isReachable: false });
      const level = this.#silent.has(url) ? "debug" : "warn";
      this.#silent.add(url);
      this.#parts.log(level, "tc.witness.silent", { store: url, error: String(error) });
      return undefined;
    }
  }

  storeOf({ backendHash = "", store }: Omit<Voter, "storeId">): VotingStore {
    return store === undefined ? this.island(backendHash) : this.witnesses.at(store);
  }

  island(backendHash: string): RemoteIsland {
    if (backendHash === this.#parts.backendHash) return this.#own;
    return carried(islandCalls, (operation, request) =>
      this.callIsland(backendHash, operation, request),
    );
  }

  /**
   * Tries the island's endpoints one after another, until a server responds that is not a standby.
   */
  async callIsland<Request, Answer>(
    backendHash: string,
    operation: PlainOperation<Request, Answer>,
    request: Request,
  ): Promise<Answer> {
    let last: unknown = failure(
      "tc_unavailable",
      `no endpoint of ${nameOf({ backendHash })} is known`,
    );
    for (const endpoint of this.endpointsOf(backendHash)) {
      try {
        return await this.#call(endpoint, operation, request);
      } catch (error) {
        if (error instanceof LockdApiError && error.status < 500) throw error;
        last = error;
      }
    }
    throw last;
  }

  #call<Request, Answer>(
    endpoint: string,
    operation: PlainOperation<Request, Answer>,
    request: Request,
  ): Promise<Answer> {
    const { peers, fanOut, ended } = this.#parts;
    return peers.call(endpoint, operation, request, { timeoutMs: fanOut.timeoutMs, signal: ended });
  }
}
