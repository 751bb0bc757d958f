/**
 * Checks that the stores of a transaction are islands of one cluster. Any other store would take
 * the same id for a transaction of its own, and decide it alone.
 */

import { failure, LockdConfigError } from "../../../api/errors.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Lockd } from "../../../api/lockd.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { duplicateProblem } from "../api/duplicate-advice.ts";

/** Milliseconds for which a status is cached: less than it takes to replace a server. */
const statusMsMax = 1_000;

/** The end of the error about a server after `lockd tc leave`. */
export const hasLeftText = "has left the cluster; `lockd tc join` or a restart brings it back";

type IslandClient = Pick<Lockd, "islands">;

/** An island as its own server describes it. */
export interface ClusterMember {
  readonly clusterId: string;
  readonly backendHash: string;
  readonly endpoint: string;
  /** The backend hashes of all islands that it counts to its cluster. */
  readonly islands: readonly string[];
  /** True if it has left a cluster for good. */
  readonly isStandalone?: boolean | undefined;
}

const statusCache = new WeakMap<
  IslandClient,
  { readonly atMs: number; readonly member: ClusterMember }
>();

/** The islands of one transaction. */
export class OneCluster {
  readonly #clock: ClientClock;
  readonly #members = new Map<IslandClient, ClusterMember>();

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /**
   * Await this before anything of the transaction is sent to `lockd`. `name` is for errors.
   * @throws LockdConfigError `not_one_cluster`; tc_unavailable; what `islands.status` throws
   */
  async admit(
    lockd: IslandClient,
    call: TransportCall,
    name = "the store",
  ): Promise<ClusterMember> {
    const atMs = this.#clock.monotonicMs();
    const last = statusCache.get(lockd);
    const isFresh = last !== undefined && atMs - last.atMs < statusMsMax;
    const member = isFresh ? last.member : memberOf(await lockd.islands.status({}, call), name);
    for (const [client, other] of this.#members) {
      const reason = mismatchOf(member, other, client === lockd);
      if (reason === undefined) continue;
      for (const one of [lockd, client]) statusCache.delete(one);
      throw notOneClusterError(`${reason}; see \`lockd tc list\` on each`);
    }
    if (!isFresh) statusCache.set(lockd, { atMs, member });
    this.#members.set(lockd, member);
    return member;
  }
}

function memberOf(status: IslandsStatus, name: string): ClusterMember {
  const { backendHash, selfEndpoint: endpoint, config } = status;
  if (endpoint === undefined) {
    throw notOneClusterError(
      `${name} is no island; serve it with --self and --join, and connect to that`,
    );
  }
  if (status.duplicates?.length) {
    const { text, fix } = duplicateProblem(status.duplicates, `the store of ${endpoint}`);
    throw notOneClusterError(`${text}; ${fix}`);
  }
  if (status.left === "server") throw notOneClusterError(`${endpoint} ${hasLeftText}`);
  if (config?.islands.includes(backendHash) !== true) {
    const when = "a new or restored store is admitted within seconds";
    const reason = `${endpoint} belongs to no cluster at present; ${when}`;
    const detail = `${reason}, else see \`lockd tc list\` there`;
    // A store that waits for its admission is configured correctly.
    if (config === undefined) throw failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
    throw notOneClusterError(detail);
  }
  const { clusterId, islands } = config;
  return { clusterId, backendHash, endpoint, islands, isStandalone: status.left === "island" };
}

function mismatchOf(one: ClusterMember, other: ClusterMember, isSameClient: boolean) {
  const both = `${one.endpoint} and ${other.endpoint}`;
  if (one.clusterId !== other.clusterId) {
    const standalone = [one, other].find(({ isStandalone }) => isStandalone)?.endpoint;
    return standalone
      ? `${standalone} has left its cluster`
      : `${both} belong to different clusters`;
  }
  if (isSameClient && one.backendHash !== other.backendHash) {
    return `one client reaches ${both}, which are different islands and need a client each`;
  }
  const isMutual =
    one.islands.includes(other.backendHash) && other.islands.includes(one.backendHash);
  return isMutual ? undefined : `${both} do not both count the other to their cluster`;
}

function notOneClusterError(reason: string): LockdConfigError {
  const message = `no transaction over islands: ${reason}`;
  return new LockdConfigError("not_one_cluster", message);
}
