/**
 * Revokes the certificates of an island that has left. Each named server keeps the revoked serials
 * in its list of islands, and passes them on in its responses to announcements, which reach
 * standbys too. Serials that enrolment issued to a server are its own. Those that it only presents
 * may be shared, as a TC client bundle often is, and are revoked only if no other server uses them.
 */
import type * as api from "../../../../api/cluster.ts";
import { failure } from "../../../../api/errors.ts";
import type { DepartRequest, Revocation } from "../../../../api/islands.ts";
import { clusterCalls } from "../../../../api/operations/cluster.ts";
import {
  type IslandList,
  type ListedServer,
  serialsOf,
  withFormer,
  withServer,
} from "../../ports/island-list.ts";
import { callPeer, type NodeServices, type PeerAccess } from "./dependencies.ts";
import { isListedAt, outdatedBy } from "./known-servers.ts";

type Dependencies = Pick<NodeServices, "self" | "islandList" | "certificates"> & PeerAccess;

/** The cluster after an island's removal. */
interface Remaining {
  /** Backend hashes. */
  readonly islands: readonly string[];
  /** The endpoints of the live servers. */
  readonly members: readonly string[];
  /** True if this server belongs to the removed island. */
  readonly isOwn: boolean;
}

/** A server that has never been admitted is known only by its island's name. */
function isOf({ backendHash, name }: DepartRequest, server: ListedServer): boolean {
  return server.backendHash === backendHash && (backendHash !== undefined || server.name === name);
}

/**
 * Adds serials, and all that were issued to a former server of which one is revoked: only the
 * issuer may know of a renewal. Leaves out those of them that a listed server presents.
 */
function withRevoked(list: IslandList, serials: readonly string[]): IslandList {
  const revoked = new Set([...list.revoked, ...serials]);
  const renewals = (list.former ?? [])
    .filter((server) => serialsOf(server).some((serial) => revoked.has(serial)))
    .flatMap((server) => server.serials ?? []);
  const used = list.servers.flatMap(({ presented = [] }) => presented);
  const added = renewals.filter((serial) => !used.includes(serial));
  return { ...list, revoked: [...new Set([...revoked, ...added])] };
}

/**
 * Moves to `former` what is listed under this name from before a departure. Otherwise a server that
 * has missed the departure would keep the old address, and mix revoked certificates with new ones.
 */
function withoutPredecessors(list: IslandList, name: string): IslandList {
  const isRevoked = (serial: string): boolean => list.revoked.includes(serial);
  let next = list;
  for (const server of list.servers) {
    if (server.name !== name || !serialsOf(server).some(isRevoked)) continue;
    const { serials = [], presented = [] } = server;
    const [earlier, current] = serials.some(isRevoked) ? [serials, []] : [[], serials];
    next = withFormer(next, [
      { ...server, serials: earlier, presented: presented.filter(isRevoked) },
    ]);
    const rest = {
      ...server,
      serials: current,
      presented: presented.filter((one) => !isRevoked(one)),
    };
    if (serialsOf(rest).length > 0) next = withServer(next, rest);
  }
  return next;
}

export class Revocations {
  readonly #deps: Dependencies;
  readonly #onGone: (endpoint: string) => void;

  /** `onGone` is called with the endpoint of each server of an island that has left. */
  constructor(deps: Dependencies, onGone: (endpoint: string) => void) {
    this.#deps = deps;
    this.#onGone = onGone;
  }

  /** This server's part of a response to an announcement. */
  get announced(): Pick<api.AnnounceResult, "presented" | "holdsCa" | "revoked"> {
    const { certificates, islandList } = this.#deps;
    return { ...certificates?.(), revoked: islandList?.current.revoked };
  }

  /** Records what a listed server has announced. @throws errors of the list */
  async learn(endpoint: string, response: api.AnnounceResult): Promise<void> {
    const { presented = [], holdsCa, revoked = [] } = response;
    await this.#deps.islandList?.change((list) => {
      if (!isListedAt(list, endpoint, response)) return list;
      const servers = list.servers.map((one) => {
        const all = [...new Set([...(one.presented ?? []), ...presented])];
        return one.endpoint === endpoint ? { ...one, presented: all, holdsCa } : one;
      });
      const next = withRevoked(
        withFormer({ ...list, servers }, outdatedBy(list, endpoint, response)),
        this.#concernsThisServer(revoked) ? [] : revoked,
      );
      const isValid = presented.length > 0 && !presented.some((one) => next.revoked.includes(one));
      return isValid && response.name ? withoutPredecessors(next, response.name) : next;
    });
  }

  /** Revokes here what the caller names, and what was issued here to that island. */
  async revoke({ serials = [], ...island }: api.RevokeRequest): Promise<api.RevokeResult> {
    const { islandList } = this.#deps;
    if (islandList === undefined) {
      throw failure("tc_unavailable", "this server has no --island-name, and keeps no such list");
    }
    if (this.#concernsThisServer(serials)) {
      throw failure("tc_unavailable", "this server presents one of those certificates");
    }
    const after = await islandList.change((before) => {
      const list = withFormer(
        before,
        before.servers.filter((one) => isOf(island, one)),
      );
      const { presented = [] } = this.#deps.certificates?.() ?? {};
      const used = [...list.servers.flatMap(serialsOf), ...presented];
      const own = (list.former ?? []).filter((one) => isOf(island, one));
      const issued = own.flatMap((one) => one.serials ?? []).filter((one) => !used.includes(one));
      return withRevoked(list, [...serials, ...issued]);
    });
    for (const { endpoint } of (after.former ?? []).filter((one) => isOf(island, one))) {
      if (!after.servers.some((one) => one.endpoint === endpoint)) this.#onGone(endpoint);
    }
    return { revoked: after.revoked };
  }

  /**
   * Chooses the serials now, and returns the function that has the remaining servers revoke them.
   */
  plan(island: DepartRequest, { islands, members, isOwn }: Remaining): () => Promise<Revocation> {
    const { self, islandList, certificates } = this.#deps;
    const { servers = [], former = [], revoked: earlier = [] } = islandList?.current ?? {};
    const leaving = [...former, ...servers].filter((one) => isOf(island, one));
    const staying = servers.filter((one) => !leaving.includes(one));
    if (islandList) (isOwn ? leaving : staying).push({ endpoint: self, ...certificates?.() });
    const listed = [...former, ...servers].map(({ endpoint }) => endpoint);
    const others = staying.filter(({ endpoint }) => endpoint !== self);
    const isAllKnown =
      members.every((endpoint) => listed.includes(endpoint)) &&
      islands.every((hash) => staying.some(({ backendHash }) => backendHash === hash)) &&
      others.every((one) => serialsOf(one).length > 0);
    const used = staying.flatMap(serialsOf);
    const known = [...new Set(leaving.flatMap(serialsOf))].sort();
    const unused = known.filter((one) => !used.includes(one));
    const issued = leaving.flatMap((one) => one.serials ?? []);
    const serials = unused.filter((one) => isAllKnown || issued.includes(one));
    // An island that left earlier may have had the same hash, and its files are not this one's.
    const valid = leaving.filter((one) => !serialsOf(one).some((it) => earlier.includes(it)));
    const holdsCa = (valid.length > 0 ? valid : leaving.slice(-1)).some((one) => one.holdsCa);
    const isCaGone = holdsCa && !staying.some((one) => one.holdsCa);
    // An island that leaves may be the last that knows of an earlier revocation.
    const request = {
      ...island,
      serials: isOwn ? [...new Set([...earlier, ...serials])] : serials,
    };
    const ask = ({ endpoint }: ListedServer) =>
      callPeer(this.#deps, endpoint, clusterCalls.revoke, request).then(
        ({ revoked }) => revoked,
        (): readonly string[] => [],
      );
    return async () => {
      const lists = await Promise.all(others.map(ask));
      // The issuer may vouch for more serials. This server comes last, because the operator may be
      // connected to it with one of them.
      const revoked = unused.filter((one) => [serials, ...lists].flat().includes(one));
      if (islandList && !isOwn) await this.revoke({ ...island, serials: revoked });
      const behind = others.filter((_, at) => revoked.some((one) => !lists[at]?.includes(one)));
      return {
        revoked,
        holdsCa,
        isCaGone,
        unconfirmed: behind.map(({ endpoint }) => endpoint),
        shared: known.filter((one) => used.includes(one)),
        unproven: unused.filter((one) => !revoked.includes(one)),
      };
    };
  }

  /** A server of the island that has left must not lock out its own operator or standby. */
  #concernsThisServer(serials: readonly string[]): boolean {
    const { presented = [] } = this.#deps.certificates?.() ?? {};
    return presented.some((serial) => serials.includes(serial));
  }
}
