/** The sources of `lockd tui`: its own connections, and those to the other islands of a cluster. */
import { endpointList } from "../../api/endpoints.ts";
import {
  type Connection,
  connect,
  connectEach,
  socketTimeout,
} from "../../cli/connection/connect.ts";
import { type ConnectInput, clientConfig, homeOf } from "../../cli/connection/mode.ts";
import { namedIslands, readCache } from "../../features/islands/cli/cluster-names.ts";
import { islandAt } from "../../features/islands/cli/island-names.ts";
import { islandInput } from "../../features/islands/cli/named-islands.ts";
import type { ClusterIsland } from "../../features/islands/client/cluster-islands.ts";
import { ownerProbes } from "../../features/shared-log/cli/ha-report.ts";
import { untilAborted } from "../../platform/pause.ts";
import { pausePerCount, serversMax } from "../limits.ts";
import { namedIslandsOf } from "../view-model/islands.ts";
import type { DashboardSource, ListedIsland } from "./dashboard-source.ts";
import { lockdSource } from "./lockd-source.ts";

export interface SourceOptions {
  readonly each: boolean;
  readonly allIslands: boolean;
  /** True under `--once`, where a timeout that the user has set also limits a count. */
  readonly once: boolean;
  readonly pacesCounts: boolean;
  readonly namespaces: readonly string[];
  /** This program's version. */
  readonly version: string;
}

/** Opens the sources that the flags name. The caller must call `close`. @throws UsageError */
export async function openSources(input: ConnectInput, options: SourceOptions) {
  const { each, allIslands, namespaces } = options;
  const config = await clientConfig(input);
  const { httpTimeoutMs: timeoutMs } = socketTimeout(input, config);
  const opened: ({ close(): Promise<unknown> } | undefined)[] = [];
  const sourceOf = async (connection: Connection, label: string): Promise<DashboardSource> => {
    const { lockd, mode, credentials } = connection;
    const probes = await ownerProbes(connection);
    opened.push(lockd, probes);
    const isInline = mode.kind === "inline";
    // A shared log is slow to respond for the same reasons as a server.
    const isDirectory = isInline && connection.mayFailOver !== true;
    const isRestricted = credentials?.readable !== undefined;
    const source = lockdSource(lockd, {
      mode: mode.kind,
      store: isInline ? label : "",
      version: isInline ? options.version : undefined,
      eventsOf: isRestricted && namespaces.length === 1 ? namespaces[0] : undefined,
      readable: credentials?.readable,
      pausePerScan: isDirectory && options.pacesCounts ? pausePerCount : undefined,
      isDirectory,
      probes,
    });
    const hasLimit = options.once && timeoutMs !== undefined;
    const countsItself = () => isDirectory && !hasLimit && connection.worksInline();
    return { ...source, timeoutMs, countsItself };
  };
  const openIsland = ({ name, endpoints }: ListedIsland): DashboardSource =>
    lazySource(timeoutMs, async () => {
      // A context counts by its endpoint: one with the island's name may be of another cluster.
      const local = islandAt(namedIslands(config, input.env), endpoints[0] ?? "");
      const clusterIsland = { name, endpoints: endpoints.join(",") };
      const target = local?.hasBundle ? islandInput(input, local) : { ...input, clusterIsland };
      return await sourceOf(await connect(target), name);
    });
  const connections = await connectEach(input, { each, allIslands, max: serversMax });
  const sources = await Promise.all(
    connections.map(async (one) => ({ label: one.label, source: await sourceOf(one, one.label) })),
  );
  const [{ mode } = {}] = connections;
  const own = mode?.kind === "server" ? endpointList(mode.endpoints.split(",")) : [];
  const home = own.length > 0 ? homeOf(input, config) : undefined;
  const cached = home && (await readCache(input.env, home.endpoints));
  const isOwn = ({ endpoints }: ClusterIsland) => endpoints.some((one) => own.includes(one));
  return {
    sources,
    islands: {
      showsIslands: allIslands,
      cachedIslands: cached ? namedIslandsOf(cached, isOwn) : [],
    },
    openIsland: each || allIslands ? undefined : openIsland,
    close: () => Promise.allSettled(opened.map((one) => one?.close())),
  };
}

/** Connects at the first call, and again at the next call if that failed. */
function lazySource(
  timeoutMs: number | undefined,
  open: () => Promise<DashboardSource>,
): DashboardSource {
  let opening: Promise<DashboardSource> | undefined;
  const source = (signal: AbortSignal): Promise<DashboardSource> => {
    opening ??= open().catch((error: unknown) => {
      opening = undefined;
      throw error;
    });
    return untilAborted(opening, signal);
  };
  return {
    timeoutMs,
    poll: async (request, signal) => (await source(signal)).poll(request, signal),
    follow: async (after, signal) => (await source(signal)).follow(after, signal),
    owners: async (isLive, signal) => (await source(signal)).owners?.(isLive, signal),
    detail: async (subject, signal) => (await source(signal)).detail(subject, signal),
    act: async (action, signal, progress) => (await source(signal)).act(action, signal, progress),
  };
}
