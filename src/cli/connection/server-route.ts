/** What a command presents to the servers at some endpoints. */
import type { HttpLockdOptions } from "../../client/transports/http/http-options.ts";
import { parseSwitch } from "../../platform/values.ts";
import { clientLog } from "./client-log.ts";
import { clientSetting, clientValue, type LoadedConfig } from "./config-file.ts";
import { addedNames, leavesExports } from "./hand-off.ts";
import type { ConnectInput, Mode, Variables } from "./mode.ts";

interface Route extends Pick<HttpLockdOptions, "credentials" | "bundleAdvice"> {
  readonly endpoints: string;
  readonly variables: Variables;
}

/** Whether to use mutual TLS, and with which bundle; loads its code only for `https://`. */
export async function routeTo(
  input: ConnectInput,
  config: LoadedConfig,
  mode: Mode & { readonly kind: "server" },
): Promise<Route> {
  const { parseEndpoints } = await import("../../client/transports/http/endpoints.ts");
  const disableMtls = isMtlsDisabled(input, config, mode);
  const urls = parseEndpoints(mode.endpoints, { disableMtls }).map(({ url }) => url);
  // With their schemes spelled out, they mean the same to a command without the switch.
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
    const bundleAdvice = ["no client bundle found; provide --bundle", ...problems].join("; ");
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
    leavesExports(input, config, mode) && addedNames(env).includes("LOCKD_CLIENT_DISABLE_MTLS");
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
