/**
 * What a named server knows of its cluster apart from its store: `islands.json`. A server whose
 * store was emptied reads here that it is not alone, and so does not decide transactions by itself.
 */

export interface ListedServer {
  /** Normalised, and unique in the list. */
  readonly endpoint: string;
  /** The name of its island, which a standby shares; undefined for an island without one. */
  readonly name?: string | undefined;
  readonly backendHash?: string | undefined;
  /** The serials of the certificates that were issued to this server. */
  readonly serials?: readonly string[] | undefined;
  /** The serials of the certificates that it has said it presents. Other servers may share them. */
  readonly presented?: readonly string[] | undefined;
  /** True if it has said that it has the CA's key. */
  readonly holdsCa?: boolean | undefined;
  /**
   * A voter configuration that named `backendHash`. Servers set both, and drop the entry when a
   * later configuration of that cluster no longer names it.
   */
  readonly clusterId?: string | undefined;
  readonly epoch?: number | undefined;
}

export interface IslandList {
  /** Sorted by endpoint. May include the server that keeps the list. */
  readonly servers: readonly ListedServer[];
  /** The serials of revoked certificates. */
  readonly revoked: readonly string[];
  /**
   * Oldest first: the servers of removed islands, so that their certificates can be revoked, and
   * the old addresses of others.
   */
  readonly former?: readonly ListedServer[] | undefined;
  /**
   * True if this server's island has left its cluster. It stays standalone until a server is
   * listed.
   */
  readonly left?: boolean | undefined;
  /** True from an island's enrolment to its admission. It then joins, even if it had left. */
  readonly invited?: boolean | undefined;
}

export const emptyIslandList: IslandList = { servers: [], revoked: [] };

export interface IslandListStore {
  /** The list as last read or written. */
  readonly current: IslandList;
  /**
   * Reads the list again, and stores what the pure function `change` makes of it, atomically and
   * durably. Writes nothing if the result is equal. After a failure `current` stays as it was.
   * @throws if the list is damaged, or cannot be written
   */
  change(change: (list: IslandList) => IslandList): Promise<IslandList>;
}

/**
 * Adds a server, or updates the one with that endpoint. Its serials are added to the known ones.
 */
export function withServer(list: IslandList, server: ListedServer): IslandList {
  const before = list.servers.find(({ endpoint }) => endpoint === server.endpoint);
  const provided = Object.entries(server).filter(([, value]) => value !== undefined);
  const serials = [...new Set([...(before?.serials ?? []), ...(server.serials ?? [])])];
  const after = { ...before, ...Object.fromEntries(provided), endpoint: server.endpoint, serials };
  const servers = [...list.servers.filter((one) => one !== before), after];
  return { ...list, servers: servers.sort((a, b) => (a.endpoint < b.endpoint ? -1 : 1)) };
}

export function serialsOf({ serials = [], presented = [] }: ListedServer): readonly string[] {
  return [...serials, ...presented];
}

/** True if another island has taken this one's address, and its certificates are still valid. */
export function isDisplaced({ servers, former = [], revoked }: IslandList, name: string): boolean {
  const last = former.findLast((one) => one.name === name && serialsOf(one).length > 0);
  if (last === undefined || serialsOf(last).some((one) => revoked.includes(one))) return false;
  return servers.some(({ endpoint }) => endpoint === last.endpoint);
}

/** The name of the island that had this server's address before, if that is another. */
export function formerIslandAt({ former = [] }: IslandList, server: ListedServer) {
  const last = former.findLast(({ endpoint, name }) => name && endpoint === server.endpoint);
  return last?.name === server.name ? undefined : last?.name;
}

const formerMax = 256;

/** Moves these servers to `former`. */
export function withFormer(list: IslandList, gone: readonly ListedServer[]): IslandList {
  if (gone.length === 0) return list;
  const servers = list.servers.filter(
    (one) => !gone.some(({ endpoint }) => endpoint === one.endpoint),
  );
  return { ...list, servers, former: [...(list.former ?? []), ...gone].slice(-formerMax) };
}
