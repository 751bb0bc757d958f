/**
 * Finds the islands of a cluster by their names. The list comes from the client's own servers, the
 * home, and is cached, so that the other islands can be reached while the home is down. An island
 * is used only after it has reported the listed cluster id and backend hash.
 */

import { endpointList } from "../../../api/endpoints.ts";
import { LockdConfigError, LockdTransportError } from "../../../api/errors.ts";
import { shortHash } from "../../../api/island-name.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { nearest } from "../../../api/nearest.ts";
import { closedError, type TransportCall } from "../../../api/transport-call.ts";
import { anySignal } from "../../../client/calls/call-options.ts";
import { CallLimit } from "../../../client/retry/call-limit.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { describeFailure, plainText, shellWord } from "../../../platform/text.ts";
import { statusOf } from "./cluster.ts";
import { hasLeftText, OneCluster } from "./one-cluster.ts";

export interface ClusterIsland {
  readonly name: string | undefined;
  readonly backendHash: string;
  /** All its servers, the last known owner first. */
  readonly endpoints: readonly string[];
}

export interface KnownCluster {
  readonly clusterId: string;
  readonly epoch: number;
  readonly islands: readonly ClusterIsland[];
  /** When the home was last asked, in Unix milliseconds. */
  readonly askedAtMs: number;
  /** The list is that of an island that has left its cluster, and serves by itself. */
  readonly hasLeft?: true;
}

/** An older list is fetched again, because a removed or renamed island may still respond. */
const listAgeMsMax = 60_000;

/** How long a server may take while there is another way to go on: for the list, for an island. */
const patienceMs = { list: 1_500, island: 4_000 };

/** The islands in a server's voter configuration; none if it belongs to no cluster. */
export function clusterOf(status: IslandsStatus, askedAtMs: number): KnownCluster {
  const { config, islands, left } = status;
  const members = islands.filter(({ backendHash }) => config?.islands.includes(backendHash));
  const listed = members.map(({ name, backendHash, endpoint = "", endpoints = [endpoint] }) => {
    return { name, backendHash, endpoints: endpoints.flatMap((one) => endpointList([one])) };
  });
  return {
    clusterId: config?.clusterId ?? "",
    epoch: config?.epoch ?? 0,
    islands: listed,
    askedAtMs,
    ...(left === "island" && listed.length <= 1 && { hasLeft: true }),
  };
}

/** An island that was made to leave while it was down is refused, and keeps its outdated list. */
export function isRefusedByOthers({ islands }: IslandsStatus): boolean {
  return islands.some(({ refuses }) => refuses);
}

/** The word that selects an island: its name, unless it has none or shares it. */
export function selectorOf(
  { name, backendHash }: ClusterIsland,
  { islands }: KnownCluster,
): string {
  const isUnique = islands.filter((one) => one.name === name).length === 1;
  return name !== undefined && isUnique ? name : shortHash(backendHash);
}

interface IslandClient {
  readonly lockd: Lockd;
}

interface Dependencies<Client> {
  readonly clock: ClientClock;
  readonly home: Lockd;
  /** The list that an earlier process has saved. */
  readonly cached?: KnownCluster | undefined;
  /** Never rejects. */
  readonly save?: (cluster: KnownCluster) => Promise<void>;
  /** A client with the home's credentials, for endpoints that are separated by commas. */
  readonly open: (endpoints: string) => Client | Promise<Client>;
}

export class ClusterIslands<Client extends IslandClient> {
  readonly #deps: Dependencies<Client>;
  /** By their endpoints. */
  readonly #clients = new Map<string, Promise<Client>>();
  #known: KnownCluster | undefined;
  #isClosed = false;

  constructor(deps: Dependencies<Client>) {
    this.#deps = deps;
    this.#known = deps.cached;
  }

  get known(): KnownCluster | undefined {
    return this.#known;
  }

  /** Opens no more clients, and returns the open ones, which the caller closes. */
  close(): Promise<Client[]> {
    this.#isClosed = true;
    return Promise.all(this.#clients.values());
  }

  /**
   * A client of the island with that name, or with that hash as `tc list` shows it.
   * @param mayBeDown return the client of a silent island too, for a caller that reports or retries
   * @throws invalid_option for an unknown or ambiguous name, not_one_cluster, transport errors
   */
  async reach(name: string, call: TransportCall, mayBeDown = false): Promise<Client> {
    const limit = new CallLimit(this.#deps.clock, call);
    const ageMs = this.#deps.clock.wallMs() - (this.#known?.askedAtMs ?? -Infinity);
    if (this.#known !== undefined && Math.abs(ageMs) < listAgeMsMax) {
      // Any failure may be due to the list: the island can be new, or have moved.
      const client = await this.#verified(this.#known, name, limit.atMost(patienceMs.island)).catch(
        () => undefined,
      );
      if (client !== undefined) return client;
    }
    const cluster = await this.list(limit.left).catch(naming(name, "cannot be looked up"));
    try {
      const left = mayBeDown ? limit.atMost(patienceMs.island) : limit.left;
      return await this.#verified(cluster, name, left);
    } catch (error) {
      // A TC client certificate without rights in any namespace may not read an island's status.
      const isUnreadable = describeFailure(error).code === "namespace_forbidden";
      // A store that waits for its admission does respond, and may not be the listed one.
      if (describeFailure(error).code === "tc_unavailable") throw error;
      if (error instanceof LockdConfigError || !(mayBeDown || isUnreadable)) naming(name)(error);
      return await this.#clientOf(islandIn(cluster, name));
    }
  }

  /**
   * The list: from the home, else from any other island, else as cached. @throws the home's error
   */
  async list(call: TransportCall): Promise<KnownCluster> {
    const { clock, home, save } = this.#deps;
    const known = this.#known;
    const limit = new CallLimit(clock, call);
    const briefly = () => limit.atMost(patienceMs.list);
    const status = await (known === undefined
      ? statusOf(home, call)
      : statusOf(home, briefly()).catch(() => undefined));
    call.signal?.throwIfAborted();
    // A standby, and an island that waits for its admission, do not know the cluster.
    const isFinal = status && (status.config !== undefined || status.selfEndpoint === undefined);
    const fresh = isFinal
      ? await this.#newest(status, briefly())
      : known && (await this.#askOthers(known, briefly()));
    const askedAtMs = clock.wallMs();
    const cluster = fresh ? clusterOf(fresh, askedAtMs) : { ...(known ?? noCluster), askedAtMs };
    this.#known = cluster;
    await save?.(cluster);
    return cluster;
  }

  /** The home's status, or a newer one of another island if the home may have missed a change. */
  async #newest(status: IslandsStatus, call: TransportCall): Promise<IslandsStatus> {
    const own = clusterOf(status, 0);
    const known = this.#known;
    const isBehind = known?.clusterId === own.clusterId && known.epoch > own.epoch;
    const isOther = (one: { backendHash: string }) => one.backendHash !== status.backendHash;
    const isInTouch = status.islands.some((one) => isOther(one) && one.reachable !== false);
    if (!isBehind && isInTouch && !isRefusedByOthers(status)) return status;
    const list = isBehind ? known : own;
    const others = { ...list, islands: list.islands.filter(isOther) };
    return (await this.#askOthers(others, call)) ?? status;
  }

  /** The first status of the same cluster that is at least as new as `known`. */
  async #askOthers(known: KnownCluster, call: TransportCall): Promise<IslandsStatus | undefined> {
    const over = new AbortController();
    const signal = anySignal(call.signal, over.signal);
    const ask = async (island: ClusterIsland): Promise<IslandsStatus> => {
      const status = await statusOf((await this.#clientOf(island)).lockd, { ...call, signal });
      const { clusterId, epoch = 0 } = status.config ?? {};
      if (clusterId === known.clusterId && epoch >= known.epoch) return status;
      throw new Error("this island knows no newer list");
    };
    const status = await Promise.any(known.islands.map(ask)).catch(() => undefined);
    over.abort();
    return status;
  }

  async #verified(cluster: KnownCluster, name: string, call: TransportCall): Promise<Client> {
    const island = islandIn(cluster, name);
    const client = await this.#clientOf(island);
    // A transaction that follows gets the same status from the cache of `OneCluster`.
    const admitting = new OneCluster(this.#deps.clock).admit(client.lockd, call);
    const found = await admitting.catch((error: unknown) => {
      const { code, detail } = describeFailure(error);
      if (code !== "not_one_cluster") throw error;
      if (!detail.endsWith(hasLeftText)) return undefined;
      throw new LockdConfigError(code, `the server of island ${name} ${hasLeftText}`);
    });
    const isOurs = found?.clusterId === cluster.clusterId;
    if (isOurs && found.backendHash === island.backendHash) return client;
    const where = shellWord(found?.endpoint ?? island.endpoints.join(","));
    const what = isOurs ? "serves another store" : `belongs to ${found ? "another" : "no"} cluster`;
    const message = `the server of island ${name} ${what}; see lockd tc list --server ${where}`;
    throw new LockdConfigError("not_one_cluster", message);
  }

  async #clientOf(island: ClusterIsland): Promise<Client> {
    if (this.#isClosed) throw closedError();
    const endpoints = island.endpoints.join(",");
    if (endpoints === "") {
      const label = island.name ?? shortHash(island.backendHash);
      throw new LockdTransportError("transport", `no server of island ${label} is known`);
    }
    const client = this.#clients.get(endpoints) ?? Promise.resolve(this.#deps.open(endpoints));
    this.#clients.set(endpoints, client);
    return await client;
  }
}

/** Rethrows an error; a transport error then begins with the island's name. */
export function naming(name: string, problem = "does not respond"): (cause: unknown) => never {
  return (cause) => {
    if (!(cause instanceof LockdTransportError)) throw cause;
    const message = `island "${plainText(name)}" ${problem}: ${cause.message}`;
    throw new LockdTransportError(cause.code as "transport", message, { ...cause, cause });
  };
}

const noCluster = { clusterId: "", epoch: 0, islands: [] };

function islandIn(cluster: KnownCluster, name: string): ClusterIsland {
  const { islands } = cluster;
  const found = islands.filter((one) => one.name === name || shortHash(one.backendHash) === name);
  if (found[0] !== undefined && found.length === 1) return found[0];
  const shown = plainText(name);
  if (found.length > 1) {
    const each = found.map((one) => `${shortHash(one.backendHash)} at ${one.endpoints[0]}`);
    const advice = "use one of these hashes, and give each island its own --island-name";
    const message = `several islands are named "${shown}": ${each.join(", ")}; ${advice}`;
    throw new LockdConfigError("invalid_option", message);
  }
  const known = islands.map((one) => selectorOf(one, cluster));
  const near = nearest(name, known);
  const list = known.length === 0 ? "the server is in no cluster" : `known are ${known.join(", ")}`;
  const hint = near === undefined ? "" : `; did you mean "${near}"?`;
  throw new LockdConfigError("invalid_option", `there is no island "${shown}"; ${list}${hint}`);
}
