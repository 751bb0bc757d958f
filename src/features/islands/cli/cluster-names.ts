/**
 * The names of islands, for commands: those of the config file and of contexts, and those that the
 * cluster has. The cluster's list is cached for each server.
 */

import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import path from "node:path";
import { setTimeout } from "node:timers/promises";
import { normalEndpoint } from "../../../api/endpoints.ts";
import { LockdConfigError } from "../../../api/errors.ts";
import { isIslandName } from "../../../api/island-name.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { clientValue, type LoadedConfig } from "../../../cli/connection/config-file.ts";
import { islandContexts } from "../../../cli/connection/contexts.ts";
import {
  type ConnectInput,
  homeOf,
  islandNames,
  type ServerMode,
} from "../../../cli/connection/mode.ts";
import { openServer, routeTo, timeLimits } from "../../../cli/connection/server-options.ts";
import { listedLeases } from "../../../cli/lease/listed-leases.ts";
import { parseEndpoints } from "../../../client/transports/http/endpoints.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { configDirectory } from "../../../platform/files/home-directory.ts";
import {
  ClusterIslands,
  clusterOf,
  isRefusedByOthers,
  type KnownCluster,
  selectorOf,
} from "../client/cluster-islands.ts";

type Env = NodeJS.ProcessEnv;

interface OpenIsland {
  readonly lockd: Lockd;
  readonly endpoints: string;
}

/** The target of a command, and the servers that it asks for the names. */
export interface Lookup {
  readonly input: ConnectInput;
  readonly config: LoadedConfig;
  readonly home: ServerMode;
}

export interface NamedIsland {
  readonly name: string;
  /** The flag that selects it. */
  readonly flag: "island" | "context";
  /** Separated by commas; undefined for a context that names a store. */
  readonly endpoints: string | undefined;
  /** Only where the config file gives it. */
  readonly backendHash: string | undefined;
  readonly hasBundle: boolean;
}

/**
 * The islands of the config file, then the contexts. A context is skipped if an island has its
 * name, or if it has no target.
 */
export function namedIslands(config: LoadedConfig, env: NodeJS.ProcessEnv): readonly NamedIsland[] {
  const configured = (name: string) => ({
    endpoints: clientValue(config, `islands.${name}.server`),
    backendHash: clientValue(config, `islands.${name}.backend-hash`),
    hasBundle: clientValue(config, `islands.${name}.bundle`) !== undefined,
  });
  const names = islandNames(config);
  const all = names.map((name): NamedIsland => ({ name, flag: "island", ...configured(name) }));
  for (const [name, { server, island, store, bundle }] of islandContexts(env)) {
    if (names.includes(name) || (server ?? island ?? store) === undefined) continue;
    const own = { endpoints: server, backendHash: undefined, hasBundle: false };
    const target = island === undefined ? own : configured(island);
    const hasBundle = target.hasBundle || bundle !== undefined;
    all.push({ name, flag: "context", ...target, hasBundle });
  }
  return all;
}

/** The normalised URLs of a list of servers; none if it is invalid. */
export function urlsOf(endpoints: string | undefined): readonly string[] {
  const parsed = orUndefined(() => parseEndpoints(endpoints ?? "", {})) ?? [];
  return parsed.flatMap(({ url }) => normalEndpoint(url) ?? []);
}

export const leftAdvice =
  "to follow the cluster, run lockd connect with a token from one of its islands";

/** Connects to the island of that name, with the bundle for `home`. @throws UsageError */
export async function openClusterIsland(lookup: Lookup, name: string): Promise<OpenIsland> {
  const { env, clusterIsland, retryMode } = lookup.input;
  // The `lockd run` or `acquire` that holds a key on the island has verified its endpoints.
  const held = listedLeases(env).find((one) => one.name === name && one.server !== "");
  const isHeldHere = held !== undefined && lookup.home.source === "LOCKD_CLIENT_SERVER";
  const known = clusterIsland?.endpoints ?? (isHeldHere ? held.server : undefined);
  if (known !== undefined) return await openAt(lookup, known);
  let reached: OpenIsland | undefined;
  const reach = async (islands: ClusterIslands<OpenIsland>): Promise<OpenIsland> => {
    reached = await islands
      .reach(name, {}, retryMode !== "always")
      .finally(() => refuseDeparted(lookup, islands.known));
    return reached;
  };
  return await withIslands(lookup, reach, (one) => one === reached).catch((error: unknown) => {
    const isOfName = error instanceof LockdConfigError && error.code === "invalid_option";
    throw isOfName ? new UsageError(error.message, error) : error;
  });
}

/** An island that has left keeps its name, which its former cluster may give to another. */
function refuseDeparted({ config, home }: Lookup, cluster: KnownCluster | undefined): void {
  const { name, settings } = config.context ?? {};
  if (!cluster?.hasLeft || !settings?.inviter || settings.server !== home.endpoints) return;
  throw new UsageError(
    `the island of context ${name} has left its cluster, and cannot look up islands; ` +
      `${leftAdvice}; to stay with this island, name no island`,
  );
}

/** The current list of the configured server's cluster. @throws that server's errors */
export async function clusterIslandList(input: ConnectInput, config: LoadedConfig) {
  const home = homeOf(input, config);
  return home && (await withIslands({ input, config, home }, (islands) => islands.list({})));
}

/** The list as it is known without asking a server. */
export async function knownCluster(lookup: Lookup): Promise<KnownCluster | undefined> {
  return (await readCache(lookup.input.env, lookup.home.endpoints)) ?? (await ownCluster(lookup));
}

/** The islands of the configured server's cluster; none without a server. @throws its errors */
export async function clusterIslands(
  input: ConnectInput,
  config: LoadedConfig,
  { prefersCache = false } = {},
) {
  const home = homeOf(input, config);
  const cached = home && prefersCache ? await readCache(input.env, home.endpoints) : undefined;
  const cluster = cached ?? (await clusterIslandList(input, config));
  if (cluster === undefined) return [];
  return cluster.islands.map((one) => {
    const endpoints = one.endpoints.join(",") || undefined;
    return { name: selectorOf(one, cluster), endpoints, isNamed: one.name !== undefined };
  });
}

/** The local names, and those of the cluster that are cached or arrive in time. */
export async function namesToComplete(input: ConnectInput, config: LoadedConfig, limitMs: number) {
  const local = namedIslands(config, input.env);
  const listing = clusterIslands(input, config, { prefersCache: true }).catch(() => []);
  // A slow server must not cost the local names. Its response is cached for the next time.
  const late = local.length === 0 ? [] : [setTimeout(limitMs / 3, [], { ref: false })];
  const ofCluster = await Promise.race([listing, ...late]);
  const all = [...local, ...ofCluster.filter(({ isNamed }) => isNamed)];
  return [...new Set(all.map(({ name }) => name))].sort();
}

/**
 * What `--all-islands` means: the islands of the config file; else those of the server's cluster,
 * if any has a name; else the contexts that name a server. `clusterIsland` is set for an island
 * without a local definition. @throws UsageError if there are none
 */
export async function allIslands(
  input: ConnectInput,
  config: LoadedConfig,
): Promise<readonly ({ readonly name: string } & Pick<ConnectInput, "clusterIsland">)[]> {
  const configured = islandNames(config);
  if (configured.length > 0) return configured.map((name) => ({ name }));
  const contexts = islandContexts(input.env);
  const served = [...contexts].filter(([, { server }]) => server !== undefined);
  const listed = await clusterIslands(input, config).catch((error: unknown) => {
    // With a single context, a failure of its server must not pass for a cluster of one island.
    if (served.length < 2) throw error;
    return [];
  });
  if (listed.some(({ isNamed }) => isNamed) || (listed.length > 0 && served.length === 0)) {
    return listed.map((one) => ({
      name: one.name,
      clusterIsland: contexts.has(one.name) ? undefined : one,
    }));
  }
  if (served.length > 0) return served.map(([name]) => ({ name }));
  throw new UsageError(
    "--all-islands: the config file has no client.islands, and no context names a server; " +
      "name a server of the cluster with --server, or run lockd context add",
  );
}

/** Caches the named islands in a status of the servers at `endpoints`. Never rejects. */
export async function rememberIslands(env: Env, endpoints: string, status: IslandsStatus) {
  const isNamed = status.config !== undefined && status.islands.some(({ name }) => name);
  if (isNamed && !isRefusedByOthers(status))
    await save(env, endpoints, clusterOf(status, Date.now()));
}

/** Calls `use`, and then closes the clients that were opened, except one that is kept. */
async function withIslands<Result>(
  lookup: Lookup,
  use: (islands: ClusterIslands<OpenIsland>) => Promise<Result>,
  isKept = (_: OpenIsland) => false,
): Promise<Result> {
  const { input, home } = lookup;
  const cached = await knownCluster(lookup);
  // With a list to fall back on, the command does not wait for a restart of these servers.
  const flags = { ...input.flags, ...(cached && { retries: "-1" }) };
  const own = await openAt({ ...lookup, input: { ...input, flags } });
  const islands = new ClusterIslands({
    clock: new SystemClock(),
    home: own.lockd,
    cached,
    save: (cluster) => save(input.env, home.endpoints, cluster),
    open: (endpoints) => openAt(lookup, endpoints),
  });
  try {
    return await use(islands);
  } finally {
    const unused = [own, ...(await islands.close())].filter((one) => !isKept(one));
    await Promise.allSettled(unused.map(({ lockd }) => lockd.close()));
  }
}

/** A client of `endpoints`, which are tried in order, or else of the home. */
export async function openAt(
  { input, config, home }: Lookup,
  endpoints?: string,
): Promise<OpenIsland> {
  const { variables: _, ...route } = await routeTo(input, config, home);
  const options = { ...route, ...timeLimits(input.flags, config) };
  if (endpoints !== undefined) Object.assign(options, { endpoints, shuffle: false });
  return { lockd: await openServer(input, config, options), endpoints: options.endpoints };
}

/** On an island's machine, `islands.json` names the others while its own server is down. */
async function ownCluster({ input, home }: Lookup): Promise<KnownCluster | undefined> {
  if (home.source !== "self") return undefined;
  const { IslandFile } = await import("../storage/island-file.ts");
  const { servers } = new IslandFile(configDirectory(input.env)).current;
  const { clusterId } = servers.find((one) => one.clusterId !== undefined) ?? {};
  if (clusterId === undefined) return undefined;
  const members = servers.filter((one) => one.clusterId === clusterId);
  const islands = [...Map.groupBy(members, (one) => one.backendHash ?? "")].map(([hash, same]) => {
    return { name: same[0]?.name, backendHash: hash, endpoints: same.map((one) => one.endpoint) };
  });
  return { clusterId, epoch: 0, islands, askedAtMs: 0 };
}

async function cacheFile(env: Env, endpoints: string): Promise<string | undefined> {
  const { cacheRoot } = await import("../../../platform/files/cache-directory.ts");
  const root = cacheRoot(env);
  return root && path.join(root, "islands", `${hash("sha256", endpoints).slice(0, 32)}.json`);
}

/** A missing or damaged file counts as no list; the next fetch replaces it. */
export async function readCache(env: Env, endpoints: string): Promise<KnownCluster | undefined> {
  const file = await cacheFile(env, endpoints);
  return orUndefined(() => {
    const cluster = JSON.parse(readFileSync(file ?? "", "utf8")) as KnownCluster;
    const isSound = cluster.islands.every(
      ({ name, backendHash, endpoints: all }) =>
        (name === undefined || isIslandName(name)) &&
        [backendHash, ...all].every((text) => typeof text === "string"),
    );
    return isSound && cluster.islands.length > 0 ? cluster : undefined;
  });
}

/** The cache is optional: without it, every command asks the home. */
async function save(env: Env, endpoints: string, cluster: KnownCluster): Promise<void> {
  const file = await cacheFile(env, endpoints);
  if (file === undefined) return;
  const { makeDirectory } = await import("../../../platform/files/make-directory.ts");
  const { replaceFile } = await import("../../../platform/files/replace-file.ts");
  await makeDirectory(path.dirname(file), 0o700).catch(() => {});
  await replaceFile(file, JSON.stringify(cluster), { durable: false }).catch(() => {});
}
