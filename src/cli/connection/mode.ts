/**
 * Decides whether a command works inline or through a server, from flags, environment, context
 * and config file.
 */

import path from "node:path";
import { pathToFileURL } from "node:url";
import type { Credentials } from "../../api/credentials.ts";
import { nearest } from "../../api/nearest.ts";
import { UsageError } from "../../api/usage-error.ts";
import { configDirectory, expandStoreUrl } from "../../platform/files/home-directory.ts";
import { withoutSecrets } from "../../platform/text.ts";
import { firstGiven, parseTtlSeconds } from "../../platform/values.ts";
import type { globalFlags, ParsedFlags } from "../flags.ts";
import { clientValue, type LoadedConfig, loadConfig, serverValue } from "./config-file.ts";
import { type ActiveContext, activeContext, islandContexts } from "./contexts.ts";

/** The global flags as parsed, environment included. */
export type ConnectFlags = ParsedFlags<typeof globalFlags>;

export interface ConnectInput {
  readonly flags: ConnectFlags;
  /** Names of the flags given on the command line, as opposed to the environment. */
  readonly typed: ReadonlySet<string>;
  readonly env: NodeJS.ProcessEnv;
  /** Such as `queue:purge`. */
  readonly commandId?: string;
  /** True if the command works in one namespace, and nothing names it. */
  readonly usesDefaultNamespace?: boolean;
  /** Collects the warning of `default-namespace` for a command that prints it as JSON. */
  readonly warnings?: Set<string> | undefined;
  /** True for commands that may also present a coordinator's client bundle, and prefer it. */
  readonly takesTcBundle?: boolean;
  /**
   * When a TC client bundle replaces a client bundle that `--bundle` did not name. True: always.
   * False: never. Undefined: if an earlier `acquire` exported that bundle.
   */
  readonly needsTcBundle?: boolean | undefined;
  /** The command reads every namespace: a TC client bundle replaces a client bundle that cannot. */
  readonly readsAllNamespaces?: boolean;
  /** True for long-running commands, which make many calls and so may open a WebSocket. */
  readonly isLongRunning?: boolean;
  /**
   * When the client retries every call that is safe to repeat: always, only if a retry count is
   * configured, or (unset) never.
   */
  readonly retryMode?: "always" | "if-configured" | undefined;
  /** Presented in place of any bundle that is named or found. */
  readonly credentials?: Credentials | undefined;
  /** Adjusts the credentials before they are used, for example to trust more CAs. */
  readonly present?: (found: Credentials) => Credentials;
  /**
   * Connect to this island of the cluster of the servers that the flags select. Its `endpoints` are
   * used without a check.
   */
  readonly clusterIsland?:
    | { readonly name: string; readonly endpoints?: string | undefined }
    | undefined;
}

export interface ModeBase {
  readonly source: string;
  /**
   * The variables that another process needs, besides the target, to connect the same way; set by
   * `connect`.
   */
  readonly variables?: Variables;
}

export interface ServerMode extends ModeBase {
  readonly kind: "server";
  readonly endpoints: string;
  readonly island?: string;
  /**
   * Set if `island` has no local definition: the servers that `connect` asks for it. Until then
   * `endpoints` are theirs.
   */
  readonly home?: ServerMode;
}

export type Mode = ServerMode | (ModeBase & { readonly kind: "inline"; readonly storeUrl: string });

/** Exported after `--inline`: `LOCKD_CLIENT_STORE` then wins over a configured server. */
export const inlineVariable = "LOCKD_CLIENT_INLINE";

/** Loads the config file and the active context. @throws UsageError */
export async function clientConfig({ flags, typed, env }: ConnectInput): Promise<LoadedConfig> {
  const context = activeContext(typed.has("context") ? flags.context : undefined, env);
  const config = await loadConfig(flags.config, env);
  const island = typed.has("island") ? firstGiven(flags.island) : undefined;
  const isContext =
    island !== undefined &&
    !islandNames(config).includes(island) &&
    islandContexts(env).has(island);
  return { ...config, context: isContext ? activeContext(island, env) : context };
}

/** The server's `max-ttl` setting, which applies inline too. @throws UsageError */
export function maxTtlSecondsOf(env: NodeJS.ProcessEnv, config: LoadedConfig): number | undefined {
  const text = firstGiven(env.LOCKD_MAX_TTL, serverValue(config, "max-ttl"));
  return text === undefined ? undefined : parseTtlSeconds(text, "LOCKD_MAX_TTL or max-ttl");
}

export type TargetKind = "server" | "island" | "store";

type Candidate = readonly [value: string | undefined, source: string, kind: TargetKind];

/** The context's server, island and store; at most one of them is set. */
function contextTargets(context: ActiveContext | undefined): readonly Candidate[] {
  if (context === undefined) return [];
  const source = `${context.source} ${context.name}`;
  const kinds: readonly TargetKind[] = ["server", "island", "store"];
  return kinds.map((kind) => [context.settings[kind], source, kind]);
}

/**
 * The first candidate that is set wins. A context overrides the config file, and also the
 * environment when it is named on the command line. @throws UsageError
 */
export function selectMode(input: ConnectInput, config: LoadedConfig): Mode {
  const { flags, typed, env } = input;
  if (flags.inline === true && (typed.has("server") || typed.has("island"))) {
    throw new UsageError("--inline cannot be combined with --server or --island");
  }
  if (input.clusterIsland) return clusterMode(input, config, input.clusterIsland.name, "--island");
  if (flags.inline === true) return inlineMode(input, config, "--inline");
  const [target] = targetsOf(input, config);
  if (target === undefined) return inlineMode(input, config, "default");
  const [text, source, kind] = target;
  if (kind === "store") return inline(flags.store ?? text, source, env);
  return serverMode(config, target) ?? clusterMode(input, config, text, source);
}

type Target = readonly [value: string, source: string, kind: TargetKind];

/** The candidates that are set, in their order. */
function targetsOf({ flags, typed, env }: ConnectInput, config: LoadedConfig): readonly Target[] {
  const { context } = config;
  // LOCKD_CLIENT_STORE overrides a context: `acquire` set it to where the shell's lease is.
  const envStore = context === undefined ? undefined : env.LOCKD_CLIENT_STORE;
  const exportedStore = env[inlineVariable] === "1" ? env.LOCKD_CLIENT_STORE : undefined;
  // `--island` may name a context, which is then the active one.
  const isContext =
    context?.typed &&
    context.name === flags.island &&
    context.settings.inviter === undefined &&
    !islandNames(config).includes(context.name);
  const candidates: readonly Candidate[] = [
    [typed.has("server") ? flags.server : undefined, "--server", "server"],
    [typed.has("island") && !isContext ? flags.island : undefined, "--island", "island"],
    // `--store` overrides a context; without one it does not force inline mode.
    [context !== undefined && typed.has("store") ? flags.store : undefined, "--store", "store"],
    ...(context?.typed === true ? contextTargets(context) : []),
    [env.LOCKD_CLIENT_SERVER, "LOCKD_CLIENT_SERVER", "server"],
    [exportedStore, "LOCKD_CLIENT_STORE", "store"],
    [env.LOCKD_CLIENT_ISLAND, "LOCKD_CLIENT_ISLAND", "island"],
    [envStore, "LOCKD_CLIENT_STORE", "store"],
    ...contextTargets(context),
    [clientValue(config, "server"), "client.server", "server"],
    [clientValue(config, "island"), "client.island", "island"],
  ];
  return candidates.flatMap(([value, ...rest]): Target[] => {
    const text = firstGiven(value);
    return text === undefined ? [] : [[text, ...rest]];
  });
}

/** Undefined for a store, and for an island that the config file does not have. */
function serverMode(config: LoadedConfig, [text, source, kind]: Target): ServerMode | undefined {
  const named = kind === "island" ? clientValue(config, `islands.${text}.server`) : text;
  if (kind === "store" || named === undefined) return undefined;
  const endpoints = named === "default" ? "https://127.0.0.1:9341" : named;
  return { kind: "server", endpoints, source, ...(kind === "island" ? { island: text } : {}) };
}

/** The servers that are asked for the names of islands: the first named, else this machine's. */
export function homeOf(input: ConnectInput, config: LoadedConfig): ServerMode | undefined {
  const [named] = targetsOf(input, config).flatMap((target) => serverMode(config, target) ?? []);
  const self = serverValue(config, "island-name") && serverValue(config, "self");
  return named ?? (self ? { kind: "server", endpoints: self, source: "self" } : undefined);
}

function clusterMode(
  input: ConnectInput,
  config: LoadedConfig,
  name: string,
  source: string,
): Mode {
  const home = homeOf(input, config);
  if (home !== undefined) return { ...home, source, island: name, home };
  const known = [...islandNames(config), ...islandContexts(input.env).keys()];
  const near = nearest(name, known);
  const list = known.length === 0 ? "" : `; known are ${known.join(", ")}`;
  const escaping = name.includes(".") ? "; if it is part of a key, write \\@ for the @" : "";
  throw new UsageError(
    `island "${name}" is not in the config file (client.islands.${name}.server), and no server ` +
      `is configured that could know it${near === undefined ? list : `; did you mean "${near}"?`}` +
      escaping,
  );
}

export function islandNames(config: LoadedConfig): readonly string[] {
  const client = config.values.client as
    | { islands?: Readonly<Record<string, unknown>> }
    | undefined;
  return Object.keys(client?.islands ?? {});
}

function inlineMode(input: ConnectInput, config: LoadedConfig, source: string): Mode {
  const storeUrl = firstGiven(ownStoreUrl(input, config), serverValue(config, "store"));
  return inline(storeUrl ?? defaultStoreUrl(input.env), source, input.env);
}

/**
 * The store that is named anywhere except by the config file's `store`, which is the server's
 * setting.
 */
export function ownStoreUrl(
  { flags, env }: ConnectInput,
  config: LoadedConfig,
): string | undefined {
  const { context } = config;
  return firstGiven(
    flags.store,
    context?.typed === true ? context.settings.store : undefined,
    env.LOCKD_CLIENT_STORE,
    context?.settings.store,
    clientValue(config, "store"),
    env.LOCKD_STORE,
  );
}

function inline(storeUrl: string, source: string, env: NodeJS.ProcessEnv): Mode {
  return { kind: "inline", storeUrl: expandStoreUrl(storeUrl, env), source };
}

/** `disk://<config-dir>/store`. */
export function defaultStoreUrl(env: NodeJS.ProcessEnv): string {
  const directory = path.join(configDirectory(env), "store");
  return `disk://${pathToFileURL(directory).pathname}`;
}

/** Environment variables by their names. */
export type Variables = Readonly<Record<string, string>>;

/** The store or the servers, for messages. */
export function locationText(mode: Mode): string {
  return withoutSecrets(mode.kind === "inline" ? mode.storeUrl : mode.endpoints);
}

/** `input` with these servers, tried in order, in place of its own. */
export function inputAt(input: ConnectInput, endpoints: readonly string[]): ConnectInput {
  const flags = { ...input.flags, server: endpoints.join(","), inline: false };
  return { ...input, flags, clusterIsland: undefined, typed: new Set([...input.typed, "server"]) };
}
