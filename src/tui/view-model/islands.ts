/** A dashboard of islands: finding the islands of a cluster, and selecting one. */
import type { IslandsStatus } from "../../api/islands.ts";
import { cellWidth } from "../../cli/output/cells.ts";
import {
  type ClusterIsland,
  clusterOf,
  type KnownCluster,
  selectorOf,
} from "../../features/islands/client/cluster-islands.ts";
import { serversMax } from "../limits.ts";
import type { ListedIsland } from "../source/dashboard-source.ts";
import { fitsText, type Row } from "./row.ts";
import {
  type DashboardState,
  focused,
  newServer,
  noEffects,
  type ServerState,
  type Update,
} from "./state.ts";

/** Watches the new islands that a server lists. The first server gets its island's name. */
export function discoverIslands(state: DashboardState, index: number): Update {
  const listed = state.discoversIslands ? listedBy(state, index) : [];
  if (listed.length === 0) return noEffects(state);
  const own = index === 0 ? listed.find(({ isOwn }) => isOwn) : undefined;
  const known = state.servers.map((server, at) =>
    at === index && own !== undefined ? { ...server, label: own.name } : server,
  );
  const added = listed
    .filter(({ name }) => !known.some(({ label }) => label === name))
    .slice(0, serversMax - known.length);
  const servers = [...known, ...added.map(({ name }) => newServer(name))];
  return {
    state: { ...state, showsIslands: true, servers },
    effects: added.map((island) => ({ kind: "watchIsland", island })),
  };
}

/** The named islands that a server reports. The cache stands for a first server that is down. */
function listedBy(state: DashboardState, index: number): readonly ListedIsland[] {
  const { snapshot } = state.servers[index] ?? {};
  if (snapshot === undefined) return index === 0 ? state.cachedIslands : [];
  const { islands: status } = snapshot;
  return status === undefined
    ? []
    : namedIslandsOf(clusterOf(status, 0), (one) => one.backendHash === status.backendHash);
}

/** The islands of a cluster, unless none has a name. One without a name goes by its hash. */
export function namedIslandsOf(
  cluster: KnownCluster,
  isOwn: (island: ClusterIsland) => boolean,
): readonly ListedIsland[] {
  if (cluster.islands.every(({ name }) => name === undefined)) return [];
  return cluster.islands
    .map((one) => ({ name: selectorOf(one, cluster), endpoints: one.endpoints, isOwn: isOwn(one) }))
    .filter((one) => one.isOwn || one.endpoints.length > 0);
}

/**
 * The server whose view of the cluster is shown: the selected one or, while that does not respond,
 * another island of its cluster.
 */
export function clusterReporter(state: DashboardState): ServerState {
  const selected = focused(state);
  if (selected.phase === "live" || !state.showsIslands) return selected;
  const idOf = ({ snapshot }: ServerState) => snapshot?.islands?.config?.clusterId;
  const canReport = (one: ServerState): boolean =>
    one.phase === "live" && idOf(one) !== undefined && idOf(one) === (idOf(selected) ?? idOf(one));
  return state.servers.find(canReport) ?? selected;
}

/** What the rows of the list of servers are called. */
export function serverNoun({ showsIslands }: DashboardState): "island" | "server" {
  return showsIslands ? "island" : "server";
}

/** The name of the island that has a server at `endpoint`, if the cluster reports one. */
export function islandNameAt({ islands }: IslandsStatus, endpoint: string): string | undefined {
  return islands.find((one) => one.endpoint === endpoint || one.endpoints?.includes(endpoint))
    ?.name;
}

/** The state as seen from each island. Other servers may share a store, so they are not joined. */
export function joinedViews(state: DashboardState): readonly DashboardState[] {
  return state.showsIslands ? state.servers.map((_, focus) => ({ ...state, focus })) : [state];
}

/** The state as seen from the server that has reported the row. */
export function viewOf(state: DashboardState, row: Row | undefined): DashboardState {
  return { ...state, focus: row?.server ?? state.focus };
}

/** Cells for the name of an island beside a row. */
export function islandNameWidth({ servers }: DashboardState): number {
  return Math.min(12, Math.max(...servers.map(({ label }) => cellWidth(label))));
}

export function isServerShown({ filters }: DashboardState, { label }: ServerState): boolean {
  return fitsText(filters.cluster, [label]);
}
