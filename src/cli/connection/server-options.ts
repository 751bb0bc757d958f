/**
 * Builds the client for a server from flags and configuration: TLS, timeouts, transport and
 * retries.
 */
/** What a command presents to the servers at some endpoints. */

import type { Lockd } from "../../api/lockd.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import type { HttpLockdOptions } from "../../client/transports/http/http-options.ts";
import { plainText, withoutSecrets } from "../../platform/text.ts";
import { firstGiven, parseSwitch, parseTimeout, parseWhole } from "../../platform/values.ts";
import { note } from "../output/output.ts";
import { clientLog } from "./client-log.ts";
import { clientSetting, clientValue, type LoadedConfig } from "./config-file.ts";
import { addedNames, overridesExportedServer } from "./exported-target.ts";
import type { ConnectFlags, ConnectInput, Mode, ServerMode, Variables } from "./mode.ts";

interface Route extends Pick<HttpLockdOptions, "credentials" | "bundleAdvice"> {
  readonly endpoints: string;
  readonly variables: Variables;
}

const nameVariable = "LOCKD_CLIENT_SERVER_NAME";

/** The credentials for these servers, and the name that they must have. @throws UsageError */
export async function routeTo(input: ConnectInput, config: LoadedConfig, mode: ServerMode) {
  const route = await bundleRouteTo(input, config, mode);
  const name = serverNameOf(input, config, mode);
  if (name === undefined) return route;
  const { parseEndpoints } = await import("../../client/transports/http/endpoints.ts");
  const urls = parseEndpoints(route.endpoints).map(({ url }) => url);
  // File permissions decide who listens on a socket.
  if (!urls.some((url) => url.startsWith("http"))) return route;
  const { withServerName } = await import("../../security/client-credentials.ts");
  const credentials = withServerName(route.credentials, name, { option: "--server-name", urls });
  return { ...route, credentials, variables: { ...route.variables, [nameVariable]: name } };
}

/** A name that is configured together with the server takes precedence over the environment's. */
function serverNameOf(input: ConnectInput, config: LoadedConfig, mode: ServerMode) {
  const { flags, typed, env } = input;
  if (typed.has("server-name")) return flags["server-name"];
  const { context } = config;
  const isOfContext = context?.typed || mode.source === `${context?.source} ${context?.name}`;
  const isOfOtherServer =
    overridesExportedServer(input, config, mode) && addedNames(env).includes(nameVariable);
  return firstGiven(
    mode.island && clientValue(config, `islands.${mode.island}.server-name`),
    isOfContext ? context?.settings["server-name"] : undefined,
    isOfOtherServer ? undefined : env[nameVariable],
    clientSetting(config, "server-name"),
  );
}

/** Whether to use mutual TLS, and with which bundle; loads its code only for `https://`. */
async function bundleRouteTo(
  input: ConnectInput,
  config: LoadedConfig,
  mode: Mode & { readonly kind: "server" },
): Promise<Route> {
  const { parseEndpoints } = await import("../../client/transports/http/endpoints.ts");
  const disableMtls = isMtlsDisabled(input, config, mode);
  const urls = parseEndpoints(mode.endpoints, { disableMtls }).map(({ url }) => url);
  // Spell the schemes out, so that a later command without `--disable-mtls` reads the endpoints the
  // same way.
  const endpoints = disableMtls ? urls.join(",") : mode.endpoints;
  if (!urls.some((url) => url.startsWith("https:"))) return { endpoints, variables: {} };
  if (disableMtls) {
    const bundleAdvice = "no bundle is used, because mutual TLS is disabled (--disable-mtls)";
    return { endpoints, bundleAdvice, variables: { LOCKD_CLIENT_DISABLE_MTLS: "1" } };
  }
  const { findClientBundle } = await import("./client-bundle.ts");
  const { credentials: found, source, problems } = findClientBundle(input, config, mode);
  const credentials = found && (input.present?.(found) ?? found);
  if (credentials === undefined) {
    const advice = "provide --bundle, or --tls-cert, --tls-key and --tls-ca";
    const bundleAdvice = ["no client bundle found", advice, ...problems].join("; ");
    return { endpoints, bundleAdvice, variables: {} };
  }
  clientLog(input, config)?.("debug", `client.bundle source=${source} ${credentials.source}`);
  return { endpoints, credentials, variables: { LOCKD_CLIENT_BUNDLE: credentials.source } };
}

function isMtlsDisabled(
  input: ConnectInput,
  config: LoadedConfig,
  mode: Mode & { readonly kind: "server" },
): boolean {
  const { flags, typed, env } = input;
  const { island } = mode;
  const isOfOtherServer =
    overridesExportedServer(input, config, mode) &&
    addedNames(env).includes("LOCKD_CLIENT_DISABLE_MTLS");
  if (typed.has("disable-mtls")) return flags["disable-mtls"] === true;
  if (flags["disable-mtls"] === true && !isOfOtherServer) return true;
  // An explicit `false` in the environment wins over the file.
  if (flags["disable-mtls"] === false && island === undefined && !config.context?.typed)
    return false;
  const key = `islands.${island}.disable-mtls`;
  const ofIsland = island === undefined ? undefined : clientValue(config, key);
  if (ofIsland !== undefined) return parseSwitch(ofIsland, `client.${key}`);
  return parseSwitch(clientSetting(config, "disable-mtls") ?? "false", "client.disable_mtls");
}

/** In milliseconds; undefined for the default. @throws UsageError */
export function timeLimits(flags: ConnectFlags, config: LoadedConfig) {
  const limit = (name: "timeout" | "close-timeout" | "keepalive-timeout"): number | undefined => {
    const text = firstGiven(flags[name], clientSetting(config, name)) ?? "0";
    return parseTimeout(text, `--${name}`);
  };
  return {
    httpTimeoutMs: limit("timeout"),
    closeTimeoutMs: limit("close-timeout"),
    keepAliveTimeoutMs: limit("keepalive-timeout"),
  };
}

/**
 * Chooses between HTTP and WebSocket (`wire` is its released name). Opening a WebSocket adds a
 * tenth to the time of a short command, so callers say whether they want one.
 * @throws UsageError
 */
export function transportOptions(
  { env }: ConnectInput,
  config: LoadedConfig,
  wantsWebSocket: boolean,
) {
  const setting = firstGiven(env.LOCKD_CLIENT_WIRE, clientValue(config, "wire")) ?? "auto";
  if (setting !== "auto" && setting !== "never") {
    const what = "LOCKD_CLIENT_WIRE or client.wire";
    throw new UsageError(`${what} must be auto or never, not "${plainText(setting)}"`);
  }
  const wire = wantsWebSocket && setting === "auto" ? "first" : "never";
  return { httpLibrary: "node", wire } as const;
}

export async function openServer(
  input: ConnectInput,
  config: LoadedConfig,
  options: HttpLockdOptions,
): Promise<Lockd> {
  const { flags, typed, isLongRunning = false } = input;
  const { HttpLockd } = await import("../../client/transports/http/http-lockd.ts");
  const { inheritedTraceContext } = await import("../../platform/trace-context.ts");
  const shuffle = clientSetting(config, "endpoint-shuffle");
  return new HttpLockd({
    ...options,
    ...transportOptions(input, config, isLongRunning),
    ...retryOptions(input, config),
    logger: { warn: (_, { error }) => note(`warning: the old certificate stays in use: ${error}`) },
    onExpiring: expiryNote(input),
    onRefusal: refusalNotes(input),
    traceContext: inheritedTraceContext(process.env),
    shuffle:
      options.shuffle ??
      (typed.has("endpoint-shuffle") || shuffle === undefined
        ? (flags["endpoint-shuffle"] ?? true)
        : parseSwitch(shuffle, "endpoint-shuffle")),
  });
}

export function expiryNote(input: ConnectInput): (message: string) => void {
  return (message) => isQuiet(input) || note(`warning: ${message}`);
}

/** Retries are mentioned on stderr once their pauses add up to this. */
const silentMs = 1_000;

/** Says once why an acquire waits, if that may last until somebody acts. */
function refusalNotes(input: ConnectInput): HttpLockdOptions["onRefusal"] {
  const said = new Set<string>();
  return ({ code, endpoint, message }, waitedMs) => {
    const isStandby = code === "node_passive" && waitedMs >= silentMs;
    if (!(isStandby || code === "store_full") || said.has(code) || isQuiet(input)) return;
    said.add(code);
    const awaited = isStandby ? `the owner, because ${endpoint} is a standby` : "space";
    note(`waiting for ${awaited}: ${plainText(withoutSecrets(message))}`);
  };
}

/** The configured number of retries, if any. @throws UsageError */
export function retriesOf({ flags }: ConnectInput, config: LoadedConfig): number | undefined {
  const text = firstGiven(flags.retries, clientSetting(config, "retries"));
  return text === undefined ? undefined : Math.max(0, parseWhole(text, "--retries", -1));
}

/** @throws UsageError */
export function retryOptions(input: ConnectInput, config: LoadedConfig): HttpLockdOptions {
  const failureRetries = retriesOf(input, config);
  const isAsked = failureRetries !== undefined;
  const retriesAll =
    input.retryMode === "always" || (input.retryMode === "if-configured" && isAsked);
  let pausedMs = 0;
  const onRetry = (error: unknown, retry: number, pauseMs: number): void => {
    const reason = plainText(withoutSecrets(reasonOf(error)));
    const isFirstLongPause = pausedMs < silentMs && pausedMs + pauseMs >= silentMs;
    pausedMs += pauseMs;
    clientLog(input, config)?.("warn", `client.retry retry ${retry}: ${reason}`);
    if (isFirstLongPause && !isQuiet(input)) note(`trying again (see --retries): ${reason}`);
  };
  return { failureRetries, commandRetries: retriesAll ? { isAsked, onRetry } : undefined };
}

/** With `--json`, stderr is one error object. */
function isQuiet({ typed }: ConnectInput): boolean {
  return typed.has("json") || typed.has("quiet");
}
