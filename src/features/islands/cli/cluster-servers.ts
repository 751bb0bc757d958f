/** How commands reach the servers of a cluster, the leader among them. */
import { existsSync } from "node:fs";
import type { Credentials } from "../../../api/credentials.ts";
import { endpointRule, normalEndpoint } from "../../../api/endpoints.ts";
import { LockdConfigError } from "../../../api/errors.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { loadServerPaths } from "../../../cli/auth/bundle-paths.ts";
import { isTcBundle } from "../../../cli/connection/client-bundle.ts";
import { type Connection, connect } from "../../../cli/connection/connect.ts";
import {
  type ConnectInput,
  clientConfig,
  inputAt,
  selectMode,
} from "../../../cli/connection/mode.ts";
import { readBundleFile } from "../../../security/bundle-file.ts";
import { alsoTrusting, credentialsIn } from "../../../security/client-credentials.ts";
import { readTrustDirectory } from "../../../security/trust-directory.ts";
import { islandAt, islandsByName } from "./island-names.ts";
import { islandInput } from "./named-islands.ts";

export interface ClusterServerFlags {
  readonly endpoint?: readonly string[] | undefined;
  readonly "trust-dir"?: string | undefined;
  readonly "server-bundle"?: string | undefined;
}

/** @throws UsageError */
export function endpointInput(text: string, flag: string): string {
  const endpoint = normalEndpoint(text);
  if (endpoint !== undefined) return endpoint;
  // The text is not quoted: a list may have been split at a comma of a password.
  throw new UsageError(`${flag} must be ${endpointRule}`);
}

/**
 * The defaults of `tc` commands: fail fast, try endpoints in order, and prefer a TC client bundle.
 */
function forOperator(input: ConnectInput): ConnectInput {
  const { flags, typed } = input;
  const shuffle = typed.has("endpoint-shuffle") && flags["endpoint-shuffle"] === true;
  return {
    ...input,
    flags: { timeout: "5s", retries: "-1", ...flags, "endpoint-shuffle": shuffle },
    typed: new Set([...typed, "endpoint-shuffle"]),
    takesTcBundle: true,
    needsTcBundle: true,
  };
}

/** Also trusts the CAs of the other islands, as a server on this machine does. */
async function withTrustDirectory(
  input: ConnectInput,
  flags: ClusterServerFlags,
): Promise<ConnectInput> {
  const paths = await loadServerPaths(input.flags, input.env);
  const present = (found: Credentials) => {
    const files = readTrustDirectory(paths.trustDirectory(flags["trust-dir"]));
    return alsoTrusting(
      found,
      files.flatMap(({ certificates }) => certificates.map(String)),
    );
  };
  return { ...input, present };
}

/**
 * Where a `tc` command connects: `--endpoint`, else as other commands do, else to the server that
 * the settings of this machine describe. @throws UsageError
 */
export async function clusterInput(
  provided: ConnectInput,
  flags: ClusterServerFlags,
): Promise<ConnectInput> {
  const input = forOperator(await withTrustDirectory(provided, flags));
  const texts = (flags.endpoint ?? []).flatMap((text) => text.split(","));
  const endpoints = texts.map((text) => endpointInput(text, "--endpoint"));
  if (endpoints.length > 1 && input.flags["disable-mtls"] === true) {
    throw new UsageError("--disable-mtls takes one --endpoint: several servers need mutual TLS");
  }
  if (endpoints.length > 0) return inputAt(input, endpoints);
  const mode = selectMode(input, await clientConfig(input));
  if (mode.kind === "server" || mode.source !== "default" || input.typed.has("store")) return input;
  const self = (await loadServerPaths(input.flags, input.env)).self();
  if (self !== undefined) return inputAt(input, [endpointInput(self, "self")]);
  throw new UsageError(
    "name a server with --endpoint, --server, --island or --context; " +
      "on a server's own machine, `self: URL` in its config file does that too",
  );
}

/** As {@link clusterInput}, but presents the server bundle of this machine. */
export async function serverInput(
  provided: ConnectInput,
  flags: ClusterServerFlags,
): Promise<ConnectInput> {
  if (provided.typed.has("bundle")) {
    throw new UsageError("this command speaks for a server; name its bundle with --server-bundle");
  }
  const input = await clusterInput(provided, flags);
  if (input.flags["disable-mtls"] === true) return input;
  const file = (await loadServerPaths(input.flags, input.env)).bundle(flags["server-bundle"]);
  if (!existsSync(file)) {
    // A new bundle would belong to another server, so the usual advice to issue one is wrong here.
    const advice = "run this on that server's machine, or name its bundle with --server-bundle";
    const problem = `bundle ${file} not found, and this command speaks for a server; ${advice}`;
    throw new LockdConfigError("invalid_bundle", problem, { cause: { code: "ENOENT" } });
  }
  return { ...input, credentials: credentialsIn(readBundleFile(file, "server"), file) };
}

/**
 * Connects to another server of the cluster: with the TC client bundle of its island, if that has a
 * name here, else with the one in use. The caller closes it.
 */
export async function connectPeer(
  provided: ConnectInput,
  own: Connection,
  endpoint: string,
): Promise<Connection> {
  const input = forOperator(
    provided.present === undefined ? await withTrustDirectory(provided, {}) : provided,
  );
  const island = islandAt(await islandsByName(input), endpoint);
  if (island !== undefined) {
    const named = await connect(islandInput(input, island));
    if (named.credentials === undefined || isTcBundle(named.credentials)) return named;
    await named.lockd.close();
  }
  return await connect({ ...inputAt(input, [endpoint]), credentials: own.credentials });
}
