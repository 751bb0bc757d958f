/**
 * Tells an island from other stores with its backend hash: copies, and directories that a release
 * before 0.7.0 has created at the same path. Such a store must not get the island's calls or vote.
 */
import type { AcceptorReport } from "../../../../api/islands.ts";
import type { IslandServices, PolledIsland } from "./dependencies.ts";
import { isAlone, isAmong } from "./voters.ts";

type Dependencies = Pick<
  IslandServices,
  "node" | "backendHash" | "acceptor" | "acceptorState" | "log"
>;

type Identity = Pick<AcceptorReport, "storeId" | "name">;

/** A clone of a whole disk keeps even the store id, so the names must be equal too. */
function isSameStore(one: Identity, other: Identity): boolean {
  return one.storeId === other.storeId && one.name === other.name;
}

/** Drops a server's responses under other addresses than the one that it announces. */
export function withoutAliases(responses: readonly PolledIsland[], members: readonly string[]) {
  const announced = responses.filter(({ endpoint }) => members.includes(endpoint));
  return responses.filter(
    (one) => announced.includes(one) || !announced.some((it) => isSameStore(it, one)),
  );
}

export class DuplicateStores {
  readonly #deps: Dependencies;
  /** The duplicates that responded to the last poll. */
  #found: readonly PolledIsland[] = [];
  /** By endpoint: the duplicates of this island. A silent one stays, as clients may reach it. */
  readonly #ofOwn = new Map<string, PolledIsland>();
  /** The endpoints that have responded since this server started. */
  readonly #heard = new Set<string>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Where the last poll found duplicates of that island. */
  endpointsOf(backendHash: string): readonly string[] {
    return this.#found.flatMap((one) => (one.backendHash === backendHash ? one.endpoint : []));
  }

  /** The endpoints of all known duplicates. */
  get endpoints(): readonly string[] {
    return [...this.#found.map(({ endpoint }) => endpoint), ...this.conflicting];
  }

  /**
   * The duplicates of this island that keep it out of distributed transactions, because each of the
   * two stores would decide alone. One refusal is enough, so a cluster goes on beside a lone store.
   */
  get conflicting(): readonly string[] {
    const { node, acceptorState } = this.#deps;
    const { config: own, duplicates: saved = [] } = acceptorState();
    if (this.#ofOwn.size + saved.length === 0 || node.isStandalone) return [];
    const conflicts = ({ config, endpoint, name, storeId }: PolledIsland): boolean => {
      if (own === undefined) return this.#found.some((one) => one.endpoint === endpoint);
      if (config === undefined) return false;
      // The others use the store that votes, and would never see what is committed in its copy.
      if (isAmong(own.voters, { storeId }) && this.#hasLostVote) return true;
      if (!isAlone(config)) return isAlone(own) || config.clusterId !== own.clusterId;
      return isAlone(own) && (name !== node.islandName || node.join.includes(endpoint));
    };
    const seen = [...this.#ofOwn.values()].filter(conflicts).map(({ endpoint }) => endpoint);
    return [...seen, ...saved.filter((one) => !this.#heard.has(one) && node.join.includes(one))];
  }

  /** Where the original may be, if this store is the copy of a voter. */
  get possibleOriginals(): readonly string[] {
    const { node, backendHash } = this.#deps;
    return (this.#hasLostVote && node.backends().get(backendHash)) || [];
  }

  /** Makes the refusal outlast a restart, except for a copy, whose restart completes a move. */
  async save(): Promise<void> {
    const { config, duplicates: saved = [] } = this.#deps.acceptorState();
    const current = config === undefined || this.#hasLostVote ? [] : this.conflicting.toSorted();
    if (current.join() === saved.join()) return;
    const duplicates = current.length > 0 ? current : undefined;
    await this.#deps.acceptor.change(undefined, (now) => ({ ...now, duplicates }));
  }

  /** Records a response to a poll. False if it may be from a duplicate. */
  note(island: PolledIsland): boolean {
    const { node, backendHash, acceptorState } = this.#deps;
    const { endpoint } = island;
    if (endpoint === node.self) return true;
    this.forget(endpoint);
    const own = { storeId: acceptorState().storeId, name: node.islandName };
    if (island.backendHash === backendHash && !isSameStore(island, own)) {
      this.#ofOwn.set(endpoint, island);
      return false;
    }
    return !this.endpointsOf(island.backendHash).includes(endpoint) && !this.#isMisnamed(island);
  }

  /** Called when the server at that endpoint has responded, which outdates what was known. */
  forget(endpoint: string): void {
    this.#heard.add(endpoint);
    this.#ofOwn.delete(endpoint);
  }

  /** Takes all responses to a poll, and returns one for each island. */
  originalsAmong(responses: readonly PolledIsland[]): readonly PolledIsland[] {
    const byHash = Map.groupBy(responses, ({ backendHash }) => backendHash);
    const originals = [...byHash.values()].flatMap((same) => this.#original(same) ?? []);
    this.#found = responses.filter((one) => !originals.some((it) => isSameStore(it, one)));
    for (const [backendHash, same] of byHash) {
      if (this.endpointsOf(backendHash).length === 0) continue;
      const endpoints = same.map(({ endpoint }) => endpoint).join(" ");
      const advice = "two stores have one backend hash; see lockd tc list";
      this.#deps.log("error", "tc.island.twice", { endpoints, advice });
    }
    return originals;
  }

  get #hasLostVote(): boolean {
    const { config, backendHash, storeId } = this.#deps.acceptorState();
    const voter = config?.voters.find((one) => one.backendHash === backendHash);
    return voter !== undefined && voter.storeId !== storeId;
  }

  #original(same: readonly PolledIsland[]): PolledIsland | undefined {
    const { node, acceptorState } = this.#deps;
    const { voters = [], clusterId } = acceptorState().config ?? {};
    const { servers = [] } = node.islandList?.current ?? {};
    const isMember = ({ config }: PolledIsland) => config && config.clusterId === clusterId;
    // A copy that has run beside its original lacks later commits, so it must not stand in for it.
    const isKnownCopy = (one: PolledIsland) =>
      isMember(one) &&
      this.#found.some((it) => it.endpoint === one.endpoint && isSameStore(it, one));
    const candidates = same.filter((one) => !this.#isMisnamed(one) && !isKnownCopy(one));
    const members = candidates.filter(isMember);
    return (
      same.find(({ endpoint }) => endpoint === node.self) ??
      same.find((one) => isAmong(voters, one) && !this.#isMisnamed(one)) ??
      members.find((one) => servers.some((it) => it.endpoint === one.endpoint && it.backendHash)) ??
      members.find(({ endpoint }) => node.join.includes(endpoint)) ??
      members[0] ??
      candidates.find(({ config }) => config !== undefined) ??
      candidates[0]
    );
  }

  /** True for a store outside the cluster whose hash is listed under another name and address. */
  #isMisnamed({ backendHash, config, endpoint, name }: PolledIsland): boolean {
    const { node, acceptorState } = this.#deps;
    const { islands = [], clusterId } = acceptorState().config ?? {};
    if (!islands.includes(backendHash) || config?.clusterId === clusterId) return false;
    const { servers = [] } = node.islandList?.current ?? {};
    return servers.some(
      (one) => one.backendHash === backendHash && one.name !== name && one.endpoint !== endpoint,
    );
  }
}
