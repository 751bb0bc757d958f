/**
 * Turns a command to the other islands of the cluster when its own does not respond, or has left.
 */
import { endpointList } from "../../../api/endpoints.ts";
import { LockdApiError, type LockdError, LockdTransportError } from "../../../api/errors.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Context } from "../../../cli/connection/contexts.ts";
import {
  type ConnectInput,
  clientConfig,
  homeOf,
  selectMode,
} from "../../../cli/connection/mode.ts";
import { note } from "../../../cli/output/output.ts";
import { plainText } from "../../../platform/text.ts";
import { statusOf } from "../client/cluster.ts";
import { type ClusterIsland, type KnownCluster, selectorOf } from "../client/cluster-islands.ts";
import { knownCluster, type Lookup, openAt, rememberIslands } from "./cluster-names.ts";

/** How long an island may take before the command turns to the next. */
const patienceMs = 3_000;

/** With one of these flags, the user has chosen whom to ask. */
const targetFlags = ["server", "endpoint", "island", "all-islands", "context", "store", "inline"];

/** The cached cluster of the server in use; undefined if a flag or a variable names that server. */
async function surroundings(input: ConnectInput, usesOwnServer = false) {
  if (input.clusterIsland || targetFlags.some((flag) => input.typed.has(flag))) return undefined;
  const config = await clientConfig(input);
  const { kind, source } = selectMode(input, config);
  const isSaved = kind === "server" && /^(current context |client\.server$)/.test(source);
  const home = homeOf(input, config);
  if (home === undefined || !(isSaved || (usesOwnServer && source === "default"))) return undefined;
  const lookup = { input, config, home };
  const cluster = await knownCluster(lookup);
  if (cluster === undefined) return undefined;
  const context = config.context?.settings;
  const own = islandOf(cluster, context?.server === home.endpoints ? context : {}, home.endpoints);
  const others = cluster.islands.filter((one) => one !== own && one.name && one.endpoints[0]);
  const label = own?.name ?? home.endpoints;
  return others.length === 0 ? undefined : { lookup, cluster, others, label };
}

/** The listed island that a context's servers belong to. */
export function islandOf(
  { islands }: KnownCluster,
  { inviter = "", server = "" }: Context,
  servers = server,
): ClusterIsland | undefined {
  const urls = [inviter, ...endpointList(servers.split(","))];
  return islands.find(({ endpoints }) => endpoints.some((one) => urls.includes(one)));
}

async function askBriefly(lookup: Lookup, endpoints?: string, signal?: AbortSignal) {
  const input = { ...lookup.input, flags: { ...lookup.input.flags, retries: "-1" } };
  const { lockd } = await openAt({ ...lookup, input }, endpoints);
  return await statusOf(lockd, { timeoutMs: patienceMs, signal }).finally(() => lockd.close());
}

/**
 * For a command that only asks about the cluster: `input`, or if the server in use is silent,
 * `input` with the `clusterIsland` that responds first.
 * @param usesOwnServer the command defaults to the server of this machine
 */
export async function respondingInput(
  input: ConnectInput,
  { usesOwnServer = false, isQuiet = input.typed.has("json") } = {},
): Promise<ConnectInput> {
  const found = await surroundings(input, usesOwnServer);
  if (found === undefined) return input;
  const { lookup, cluster, others, label } = found;
  const isRefusal = (error: unknown): boolean =>
    error instanceof LockdApiError || (error instanceof LockdTransportError && error.fatal);
  if (await askBriefly(lookup).then(Boolean, isRefusal)) return input;
  const over = new AbortController();
  const ask = async (island: ClusterIsland): Promise<[ClusterIsland, IslandsStatus]> => {
    const status = await askBriefly(lookup, island.endpoints.join(","), over.signal);
    const isListed = status.backendHash === island.backendHash;
    if (isListed && status.config?.clusterId === cluster.clusterId) return [island, status];
    throw new Error("that server is not the listed island");
  };
  const [island, status] = await Promise.any(others.map(ask)).catch(() => []);
  over.abort();
  if (island === undefined || status === undefined) return input;
  await rememberIslands(input.env, lookup.home.endpoints, status);
  const name = selectorOf(island, cluster);
  if (!isQuiet) note(plainText(`note: ${label} does not respond; asking ${name}`));
  return { ...input, clusterIsland: { name, endpoints: island.endpoints.join(",") } };
}

/** Advice for a command whose own server has not responded; none for any other failure. */
export async function otherIslandsAdvice(input: ConnectInput, error: LockdError) {
  const { fatal = false, endpoints = [] } = error instanceof LockdTransportError ? error : {};
  const found = fatal || error.outcomeUnknown ? undefined : await surroundings(input);
  if (found === undefined) return [];
  const { lookup, cluster, others, label } = found;
  const own = endpointList(lookup.home.endpoints.split(","));
  if (!own.some((url) => error.endpoint === url || endpoints.includes(url))) return [];
  const flags = others.map((one) => `--island ${selectorOf(one, cluster)}`).join(" or ");
  return [
    `note: the other islands have keys and queues of their own, and may respond: ${flags}; ` +
      `for the state of ${label}, see lockd tc list`,
  ];
}
