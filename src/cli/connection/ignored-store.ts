/**
 * `LOCKD_STORE` is a setting of the server, so every setting of the client wins over it. A user who
 * has just exported it would take locks elsewhere without knowing.
 */
import { firstGiven, listItems } from "../../platform/values.ts";
import { stateVariable } from "../shell/shell-state.ts";
import { type LoadedConfig, serverValue } from "./config-file.ts";
import type { ConnectInput, Mode } from "./mode.ts";

/** The container image sets this, also where it runs a client. */
const storeOfImage = "disk:///opt/lockd/storage";

const targetFlags = ["store", "server", "island", "context", "config"];

/** The commands that go on with the lease that `acquire` has exported. */
const leaseCommands =
  /^(get|update|set|mutate|edit|remove|keepalive|release|attachments:.*|txn:(?!begin).*)$/;

/** Names the setting that overrides `LOCKD_STORE`, but no URL, which may hold a secret. */
export async function ignoredStoreWarning(
  input: ConnectInput,
  config: LoadedConfig,
  mode: Mode,
): Promise<string | undefined> {
  const { env } = input;
  const exported = firstGiven(env.LOCKD_STORE);
  if (exported === undefined || exported === storeOfImage) return undefined;
  const source = sourceOf(mode, config, env);
  if (isIntended(input, source)) return undefined;
  const used = storeOf(mode, config, env);
  if (used !== undefined && (await isSameStore([used, exported], env))) return undefined;
  const what = mode.kind === "inline" ? "another store" : "a server";
  const advice = source.startsWith("LOCKD_CLIENT_") ? "unset one of them" : "see lockd config show";
  return `LOCKD_STORE is ignored, because ${source} names ${what}; ${advice}`;
}

/** The setting that has won. For a store, `mode.source` may only say why no server is used. */
function sourceOf(mode: Mode, { context }: LoadedConfig, env: NodeJS.ProcessEnv): string {
  if (mode.kind === "server") return mode.source;
  if (firstGiven(env.LOCKD_CLIENT_STORE) !== undefined) return "LOCKD_CLIENT_STORE";
  return context?.settings.store ? `${context.source} ${context.name}` : "client.store";
}

function isIntended(input: ConnectInput, source: string): boolean {
  const { env, typed, commandId } = input;
  if (source.startsWith("--") || targetFlags.some((flag) => typed.has(flag))) return true;
  // Commands on a cluster always need a server.
  if (input.needsTcBundle === true) return true;
  // `run` and `work` export their server. On a store they replace `LOCKD_STORE` itself.
  if (source === "LOCKD_CLIENT_SERVER" && env.LOCKD_RUN_LEASES) return true;
  const hasLease = firstGiven(env.LOCKD_CLIENT_LEASE, env[stateVariable]) !== undefined;
  if (!source.startsWith("LOCKD_CLIENT_") || !hasLease) return false;
  return commandId === undefined ? input.isLongRunning !== true : leaseCommands.test(commandId);
}

/** Without a call, a server's store is known only from its socket or this machine's settings. */
function storeOf(mode: Mode, config: LoadedConfig, env: NodeJS.ProcessEnv): string | undefined {
  if (mode.kind === "inline") return mode.storeUrl;
  if (mode.home !== undefined) return undefined;
  const endpoints = listItems([mode.endpoints]);
  if (endpoints.includes(env.LOCKD_SELF ?? "")) return env.LOCKD_STORE;
  if (endpoints.includes(serverValue(config, "self") ?? "")) {
    return serverValue(config, "store") ?? env.LOCKD_STORE;
  }
  const directory = /^unix:\/\/(.+)\/lockd\.sock$/.exec(mode.endpoints)?.[1];
  return directory && `disk://${directory}`;
}

async function isSameStore(
  urls: readonly [string, string],
  env: NodeJS.ProcessEnv,
): Promise<boolean> {
  if (urls[0] === urls[1]) return true;
  const { storeIdentity } = await import("../serve/config-conflicts.ts");
  const [first, second] = await Promise.all(
    urls.map((url) => storeIdentity(url, env).catch(() => url)),
  );
  return first === second;
}
