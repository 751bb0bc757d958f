/**
 * Decides whether a command works inline or through a server, from flags, environment, context
 * and config file.
 */

import path from "node:path";
import { pathToFileURL } from "node:url";
import type { Credentials } from "../../api/credentials.ts";
import { nearest } from "../../api/nearest.ts";
import { UsageError } from "../../api/usage-error.ts";
import { configDirectory, expandStoreUrl } from "../../platform/home-directory.ts";
import { withoutSecrets } from "../../platform/text.ts";
import { firstGiven, parseTtlSeconds } from "../../platform/values.ts";
import type { globalFlags, ParsedFlags } from "../flags.ts";
import { clientValue, type LoadedConfig, loadConfig, serverValue } from "./config-file.ts";
import { type ActiveContext, activeContext, readContexts } from "./contexts.ts";

/** The global flags as parsed, environment included. */
export type ConnectFlags = ParsedFlags<typeof globalFlags>;

export interface ConnectInput {
  readonly flags: ConnectFlags;
  /** Names of the flags given on the command line, as opposed to the environment. */
  readonly typed: ReadonlySet<string>;
  readonly env: NodeJS.ProcessEnv;
  /** True for commands that may also present a coordinator's client bundle, and prefer it. */
  readonly takesTcBundle?: boolean;
  /**
   * When a TC client bundle replaces a client bundle that `--bundle` did not name. True: always.
   * False: never. Undefined: if an earlier `acquire` exported that bundle.
   */
  readonly needsTcBundle?: boolean | undefined;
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
}

export type Mode = {
  readonly source: string;
  /**
   * The variables that another process needs, besides the target, to connect the same way; set by
   * `connect`.
   */
  readonly variables?: Variables;
} & (
  | { readonly kind: "inline"; readonly storeUrl: string }
  | { readonly kind: "server"; readonly endpoints: string; readonly island?: string }
);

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
    readContexts(env).contexts.has(island);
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
  if (flags.inline === true) return inlineMode(input, config, "--inline");
  const { context } = config;
  // LOCKD_CLIENT_STORE overrides a context: `acquire` set it to where the shell's lease is.
  const envStore = context === undefined ? undefined : env.LOCKD_CLIENT_STORE;
  const exportedStore = env[inlineVariable] === "1" ? env.LOCKD_CLIENT_STORE : undefined;
  // `--island` may name a context, which is then the active one.
  const isContext =
    context?.typed && context.name === flags.island && !islandNames(config).includes(context.name);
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
  for (const [value, source, kind] of candidates) {
    const text = firstGiven(value);
    if (text === undefined) continue;
    if (kind === "store") return inline(flags.store ?? text, source, env);
    const named = kind === "server" ? text : islandEndpoints(config, text);
    const endpoints = named === "default" ? "https://127.0.0.1:9341" : named;
    return { kind: "server", endpoints, source, ...(kind === "island" ? { island: text } : {}) };
  }
  return inlineMode(input, config, "default");
}

function islandEndpoints(config: LoadedConfig, name: string): string {
  const endpoints = clientValue(config, `islands.${name}.server`);
  if (endpoints !== undefined) return endpoints;
  const near = nearest(name, islandNames(config));
  const hint = near === undefined ? "" : `; did you mean "${near}"?`;
  throw new UsageError(
    `island "${name}" is not in the config file (client.islands.${name}.server)${hint}`,
  );
}

export function islandNames(config: LoadedConfig): readonly string[] {
  const client = config.values.client as
    | { islands?: Readonly<Record<string, unknown>> }
    | undefined;
  return Object.keys(client?.islands ?? {});
}

/** In the order of the config file. @throws UsageError when it has none */
export function allIslandNames(config: LoadedConfig): readonly string[] {
  const names = islandNames(config);
  if (names.length > 0) return names;
  throw new UsageError("--all-islands: the config file has no client.islands");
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
function defaultStoreUrl(env: NodeJS.ProcessEnv): string {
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
  return { ...input, flags, typed: new Set([...input.typed, "server"]) };
}
