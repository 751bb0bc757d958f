/** Chooses the bundle that a command presents to a server: the named one, or one it discovers. */
import { readdirSync } from "node:fs";
import path from "node:path";
import type { Credentials } from "../../api/credentials.ts";
import { LockdError, refuseSecret } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { expandHome, knownConfigDirectory } from "../../platform/files/home-directory.ts";
import { firstGiven } from "../../platform/values.ts";
import { bundleFilesIn, expandPath } from "../../security/bundle-file.ts";
import { enrolledUri, type Role, rolesOf } from "../../security/certificate.ts";
import { readCredentials } from "../../security/client-credentials.ts";
import { isSeparate, separateBundle, type TlsSetting } from "../../security/separate-files.ts";
import { clientValue, type LoadedConfig, serverValue } from "./config-file.ts";
import { addedNames, overridesExportedServer } from "./exported-target.ts";
import { type ConnectInput, islandNames, type Mode } from "./mode.ts";
import { tlsFilesIn } from "./tls-files.ts";

type ClientRole = Exclude<Role, "server">;

/** The file name prefix of each role, as `lockd auth new` writes it. */
const prefixes: Readonly<Record<ClientRole, string>> = { sdk: "client", tc: "tc-client" };

const variable = "LOCKD_CLIENT_BUNDLE";

export interface FoundBundle {
  readonly credentials: Credentials | undefined;
  /** The flag, variable or key that names it, or `discovery`. */
  readonly source: string;
  /** Why discovery skipped some files. */
  readonly problems: readonly string[];
}

/**
 * The bundle that a command would use with this mode; no credentials if none is named or found.
 * @throws invalid_bundle, no_client_bundle for one of another role, UsageError for several
 */
export function findClientBundle(
  input: ConnectInput,
  config: LoadedConfig,
  mode: Mode,
): FoundBundle {
  const { credentials: provided } = input;
  if (provided !== undefined) return { credentials: provided, source: "given", problems: [] };
  if (input.readsAllNamespaces === true) {
    const plain = { ...input, readsAllNamespaces: false };
    const usual = orUndefined(() => findClientBundle(plain, config, mode));
    if (usual?.credentials !== undefined && usual.credentials.readable === undefined) return usual;
    return findClientBundle({ ...plain, takesTcBundle: true, needsTcBundle: true }, config, mode);
  }
  // A machine that `tc init` or `tc join` has set up has only a TC client bundle.
  const usual: ClientRole[] = serverValue(config, "island-name") ? ["sdk", "tc"] : ["sdk"];
  const roles: readonly ClientRole[] = input.takesTcBundle === true ? ["tc", "sdk"] : usual;
  const named = namedBundle(input, config, mode);
  if (named === undefined) return discoverBundle(knownConfigDirectory(input.env), roles);
  const { file, source } = named;
  const credentials = readCredentials(file);
  const held = rolesHeld(credentials);
  // Separate files hold no storage key, and a platform may give one certificate for every use.
  if (held.length === 0 || isSeparate(file) || roles.some((role) => held.includes(role))) {
    const found = { credentials, source, problems: [] };
    return { ...found, ...preferredTcBundle(input, config, found) };
  }
  // A server bundle would be accepted, but it holds the storage key and must not be passed around.
  const kind = held.includes("server") ? "a server bundle" : "a TC client bundle";
  const next = "this command needs one made by `lockd auth new client`";
  throw new LockdError("no_client_bundle", `${file} (${source}) is ${kind}; ${next}`);
}

/**
 * For commands that coordinate transactions: the TC client bundle to present instead of an ordinary
 * client bundle that was exported or configured for all commands.
 */
function preferredTcBundle(
  { env, takesTcBundle, needsTcBundle }: ConnectInput,
  config: LoadedConfig,
  { credentials, source }: { readonly credentials: Credentials; readonly source: string },
) {
  if (takesTcBundle !== true || source === "--bundle" || isTcBundle(credentials)) return undefined;
  if (!(needsTcBundle ?? (source === variable && isExported(env, config)))) return undefined;
  const island = source === variable ? exportedIsland(env, config) : undefined;
  const named = island && configuredBundle(config, `islands.${island}.tc-bundle`, env);
  if (named) return { credentials: readCredentials(named.file), source: named.source };
  const found = tcBundleFor(credentials, knownConfigDirectory(env));
  return found && { credentials: found, source: "discovery" };
}

function configuredBundle(config: LoadedConfig, key: string, env: NodeJS.ProcessEnv) {
  const text = firstGiven(clientValue(config, key));
  if (text === undefined) return undefined;
  const directory = /^[~$]/.test(text) ? "" : path.dirname(config.path ?? "");
  refuseSecret(text);
  const file = expandPath(path.isAbsolute(text) ? text : path.join(directory, text), env);
  return { file, source: `client.${key}` };
}

function configuredTlsFiles(config: LoadedConfig, env: NodeJS.ProcessEnv): string | undefined {
  const keyOf = (setting: TlsSetting) => setting.replace("-", "_");
  return separateBundle(
    (setting) => configuredBundle(config, keyOf(setting), env)?.file,
    (setting) => `client.${keyOf(setting)}`,
  );
}

/**
 * The island of the config file whose bundle is exported in the environment, together with a
 * server.
 */
function exportedIsland(env: NodeJS.ProcessEnv, config: LoadedConfig): string | undefined {
  if (!env.LOCKD_CLIENT_SERVER || !env[variable]) return undefined;
  return islandNames(config).find(
    (name) => configuredBundle(config, `islands.${name}.bundle`, env)?.file === env[variable],
  );
}

/** True if the environment's bundle comes from an earlier `acquire` or an enclosing `run`. */
function isExported(env: NodeJS.ProcessEnv, config: LoadedConfig): boolean {
  return addedNames(env).includes(variable) || exportedIsland(env, config) !== undefined;
}

/**
 * The bundle that a flag, a context, an island, the environment or the config file names. A bundle
 * that is configured together with the server takes precedence over the environment's.
 */
export function namedBundle(input: ConnectInput, config: LoadedConfig, mode: Mode) {
  const { flags, env, takesTcBundle } = input;
  const { context } = config;
  // A shell has expanded the variables already; a `$` that is left belongs to the name.
  const provided = (text: string | undefined, source: string) => {
    const file = firstGiven(text);
    return file === undefined ? undefined : { file: path.resolve(expandHome(file, env)), source };
  };
  const configured = (key: string) => configuredBundle(config, key, env);
  const island = mode.kind === "server" ? mode.island : undefined;
  const ofIsland = (key: string) =>
    island === undefined ? undefined : configured(`islands.${island}.${key}`);
  const ofContext = provided(context?.settings.bundle, `context ${context?.name}`);
  // A bundle that an earlier `acquire` or an enclosing `run` exported is for that server only.
  const isOfOtherServer = overridesExportedServer(input, config, mode) && isExported(env, config);
  return (
    provided(flags.bundle, "--bundle") ??
    (mode.source === `${context?.source} ${context?.name}` ? ofContext : undefined) ??
    (takesTcBundle === true ? ofIsland("tc-bundle") : undefined) ??
    ofIsland("bundle") ??
    (context?.typed === true ? ofContext : undefined) ??
    (isOfOtherServer ? undefined : provided(env[variable], variable)) ??
    provided(tlsFilesIn({}, env), "LOCKD_CLIENT_TLS_CERT") ??
    ofContext ??
    configured("bundle") ??
    provided(configuredTlsFiles(config, env), "client.tls_cert")
  );
}

/**
 * Searches a directory for a bundle, trying the roles in order. A bundle without any URI, as other
 * CA tools issue them, counts only if there is none with the role.
 * @throws UsageError if several fit
 */
function discoverBundle(directory: string | undefined, roles: readonly ClientRole[]): FoundBundle {
  const names = (directory === undefined ? [] : orUndefined(() => readdirSync(directory))) ?? [];
  const problems: string[] = [];
  const read = (name: string): Credentials[] => {
    try {
      return [readCredentials(path.join(directory ?? "", name))];
    } catch (error) {
      problems.push(reasonOf(error));
      return [];
    }
  };
  for (const role of roles) {
    const files = names.filter((name) => name.startsWith(prefixes[role]) && name.endsWith(".pem"));
    const all = files.sort().flatMap(read);
    const proper = all.filter((one) => rolesHeld(one).includes(role));
    const bare = all.filter(({ uris }) => role === "sdk" && uris.length === 0);
    const found = proper.length > 0 ? proper : bare;
    if (found.length > 1) {
      const list = found.map(({ source }) => source).join(", ");
      throw new UsageError(`there are several client bundles: ${list}; choose one with --bundle`);
    }
    if (found.length === 1) return { credentials: found[0], source: "discovery", problems };
    problems.push(...all.map(({ source }) => `${source} is for another role`));
  }
  return { credentials: undefined, source: "discovery", problems };
}

/** A client that was invited with `--coordinator` has one bundle for all commands. */
function rolesHeld({ uris }: Credentials): Role[] {
  const roles = rolesOf(uris).map(({ role }) => role);
  return roles.includes("tc") && uris.includes(enrolledUri) ? [...roles, "sdk"] : roles;
}

export function isTcBundle({ uris }: Credentials): boolean {
  return rolesOf(uris).some(({ role }) => role === "tc");
}

/**
 * Finds the single TC client bundle that has the same CA as `client`, beside that file or else in
 * `directory`. A bundle of another CA would be meant for another island.
 */
function tcBundleFor(client: Credentials, directory?: string): Credentials | undefined {
  for (const folder of [path.dirname(client.source), ...(directory ? [directory] : [])]) {
    const found = (orUndefined(() => bundleFilesIn(folder, "tc-client")) ?? [])
      .flatMap((file) => orUndefined(() => readCredentials(file)) ?? [])
      .filter((one) => isTcBundle(one) && one.tls.ca.some((ca) => client.tls.ca.includes(ca)));
    if (found.length === 1) return found[0];
  }
  return undefined;
}
