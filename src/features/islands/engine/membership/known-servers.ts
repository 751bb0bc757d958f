/** Keeps a server's list of islands in step with the voter configuration. Pure. */
import type { AnnounceResult } from "../../../../api/cluster.ts";
import type { VoterConfig } from "../../../../api/islands.ts";
import {
  type IslandList,
  type ListedServer,
  serialsOf,
  withFormer,
  withServer,
} from "../../ports/island-list.ts";

/**
 * Lists those of the servers in `seen` whose islands `config` names, and drops the servers of
 * removed islands. An older configuration, or one of another cluster, drops nothing: the store that
 * holds it may have been restored, or may not have been admitted yet.
 */
export function withConfig(
  list: IslandList,
  { clusterId, epoch, islands }: VoterConfig,
  seen: readonly ListedServer[],
): IslandList {
  const isNamed = ({ backendHash = "" }: ListedServer): boolean => islands.includes(backendHash);
  let next = list;
  for (const server of seen.filter(isNamed)) {
    const before = list.servers.find(({ endpoint }) => endpoint === server.endpoint);
    const isKnown = before?.clusterId === clusterId && before.backendHash === server.backendHash;
    next = withOneName(withAddressFree(next, server), server);
    if (before?.name === server.name) next = withReplacedStore(next, before, server);
    next = withServer(next, isKnown ? server : { ...server, clusterId, epoch });
  }
  const removed = next.servers.filter(
    (one) => one.clusterId === clusterId && (one.epoch ?? epoch) < epoch && !isNamed(one),
  );
  // A standby that has never responded is known only by its island's name.
  const isNameRemoved = (name: string | undefined): boolean =>
    removed.some((one) => one.name === name) &&
    !next.servers.some((one) => one.name === name && isNamed(one));
  const standbys = next.servers
    .filter((one) => one.backendHash === undefined && isNameRemoved(one.name))
    .map((one) => ({
      ...one,
      backendHash: removed.find(({ name }) => name === one.name)?.backendHash,
    }));
  return withFormer(next, [...removed, ...standbys]);
}

/** Lists the server of an island that is about to be admitted, as yet without its hash. */
export function withJoining(list: IslandList, server: ListedServer): IslandList {
  const { endpoint, name } = server;
  return withServer(withAddressFree(list, server), { endpoint, name });
}

/** A restored store has no other record of the address of the store that it replaces. */
function withReplacedStore(list: IslandList, before: ListedServer | undefined, now: ListedServer) {
  const { backendHash = now.backendHash } = before ?? {};
  if (backendHash === now.backendHash) return list;
  return { ...withFormer(list, [{ endpoint: now.endpoint, backendHash }]), servers: list.servers };
}

/** A restored island keeps its name, and a renamed one its hash. */
function isSameIsland(one: ListedServer, other: ListedServer): boolean {
  return one.name === other.name || (one.backendHash ?? "") === other.backendHash;
}

/** The certificates of an island must not pass to another that takes its address. */
function withAddressFree(list: IslandList, server: ListedServer): IslandList {
  const before = list.servers.find(({ endpoint }) => endpoint === server.endpoint);
  return before === undefined || isSameIsland(before, server) ? list : withFormer(list, [before]);
}

/**
 * Renames all servers of a renamed island. An entry with yet another name loses the island's hash:
 * it is a duplicate, which releases before 0.7.0 listed although it was never admitted.
 */
function withOneName(list: IslandList, { endpoint, name, backendHash }: ListedServer): IslandList {
  const before = list.servers.find((one) => one.endpoint === endpoint);
  if (name === undefined || before?.backendHash !== backendHash) return list;
  const servers = list.servers.map((one) => {
    if (one.backendHash !== backendHash || one.name === name) return one;
    if (one.name === undefined || one.name === before?.name) return { ...one, name };
    return { ...one, backendHash: undefined, clusterId: undefined, epoch: undefined };
  });
  return { ...list, servers };
}

/**
 * Moves the entry of each server whose certificate now responds at another address of its island.
 * A standby that is down has a certificate of its own, and stays. `serials` has the server
 * certificate that each endpoint last presented.
 */
export function withMoves(
  list: IslandList,
  seen: readonly ListedServer[],
  serials: ReadonlyMap<string, string | undefined>,
): IslandList {
  let next = list;
  for (const old of [...(list.former ?? []), ...list.servers]) {
    const { endpoint, name, backendHash } = old;
    const isOfIsland = (one: ListedServer): boolean =>
      backendHash === undefined ? one.name === name : one.backendHash === backendHash;
    const isSeen = (server: ListedServer) => seen.some((one) => one.endpoint === server.endpoint);
    if (list.servers.includes(old) && isSeen(old)) continue;
    const now = list.servers
      .filter((one) => isOfIsland(one) && isSeen(one))
      .find((one) => serialsOf(old).includes(serials.get(one.endpoint) ?? ""));
    if (now === undefined) continue;
    // The old address stays known, so that `--join` does not bring it back.
    const former = next.former?.filter((one) => one !== old);
    const servers = next.servers.filter((one) => one !== old);
    const moved = withFormer({ ...next, former }, [{ endpoint, name, backendHash }]);
    next = withServer({ ...moved, servers }, { ...now, serials: old.serials });
  }
  return next;
}

/**
 * On an island's first response from an endpoint: its other entries that it does not know itself.
 * Only this reveals a move to a server that has also missed a change of certificates.
 */
export function outdatedBy(
  list: IslandList,
  endpoint: string,
  response: AnnounceResult,
): readonly ListedServer[] {
  const { name, islands = [], presented = [] } = response;
  const isKnown = list.servers.some((one) => one.endpoint === endpoint && one.presented?.length);
  const own = islands.find((one) => one.name === name && one.endpoint === endpoint);
  if (isKnown || presented.length === 0 || own?.endpoints === undefined) return [];
  const current = [...own.endpoints, ...response.endpoints, endpoint];
  return list.servers.filter(
    (one) =>
      one.name === name && one.backendHash === own.backendHash && !current.includes(one.endpoint),
  );
}

/** Adds to the certificates that a listed server has presented. */
export function withPresented(
  list: IslandList,
  server: ListedServer,
  serials: readonly string[],
): IslandList {
  if (serials.every((one) => serialsOf(server).includes(one))) return list;
  const presented = [...new Set([...(server.presented ?? []), ...serials])];
  return withServer(list, { ...server, presented });
}

/** False if the response is from another island than the list has at that endpoint. */
export function isListedAt(list: IslandList, endpoint: string, response: AnnounceResult): boolean {
  const listed = list.servers.find((one) => one.endpoint === endpoint);
  if (listed === undefined) return false;
  if (response.name !== undefined) return response.name === listed.name;
  // A standby does not name its island.
  const [serial = ""] = response.presented ?? [];
  const all = [...list.servers, ...(list.former ?? [])];
  const holders = all.filter((one) => serialsOf(one).includes(serial));
  return holders.length === 0 || holders.some((one) => isSameIsland(one, listed));
}
