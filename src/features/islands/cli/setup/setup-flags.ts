/** The flags of `tc init` and `tc join TOKEN`, and the ways to give a token. */
import type { Interfaces } from "@oclif/core";
import { UsageError } from "../../../../api/usage-error.ts";
import type { ConnectInput } from "../../../../cli/connection/mode.ts";
import { Flags } from "../../../../cli/flags.ts";
import { storeFlags } from "../../../../cli/serve/setting-flags.ts";

/** An island listens on TCP. */
const { "listen-proto": _proto, ...settingFlags } = storeFlags;

/** The other flags of `serve` are accepted too, and are saved. */
export const islandFlags = {
  ...(settingFlags as Record<never, Interfaces.Flag<unknown>>),
  self: Flags.string({
    description: "URL at which the others reach this server; default https://<host name>:9341",
  }),
  listen: Flags.string({ description: "address to listen on; default the port of --self" }),
  "no-serve": Flags.boolean({ description: "only write the files; lockd serve starts the island" }),
};

export const joinForms =
  "write lockd tc join TOKEN with a token of lockd tc invite, or for a server that already runs, " +
  "lockd tc join --self ITS_URL --server-bundle ITS_BUNDLE --endpoint URL_OF_THE_CLUSTER";

/**
 * True if `tc join` is to use a token, false if it is to join a running server to another.
 * @throws UsageError for flags of the other form
 */
export function hasToken(argument: string | undefined, { typed, env }: ConnectInput): boolean {
  const typedAmong = (names: readonly string[]) => names.find((name) => typed.has(name));
  if (argument !== undefined && /^(https?:\/\/)?[^/\s]+:\d+\/?$/.test(argument)) {
    throw new UsageError(`that is an address, not a token; ${joinForms}`);
  }
  const target = typedAmong(["endpoint", "server", "island", "context", "server-bundle"]);
  if (target === undefined && (argument !== undefined || env.LOCKD_TOKEN)) return true;
  if (argument !== undefined)
    throw new UsageError(`a token names its server; leave out --${target}`);
  const setting = typedAmong(
    [...Object.keys(settingFlags), "no-serve", "storage-key"].filter((name) => name !== "self"),
  );
  if (setting !== undefined)
    throw new UsageError(`--${setting} needs a token from lockd tc invite`);
  return false;
}

/** Far more than a token has. */
const tokenBytesMax = 64 * 1024;

/** A token from the argument, else from `LOCKD_TOKEN`, else from stdin. @throws UsageError */
export async function tokenInput(argument: string | undefined, env: NodeJS.ProcessEnv) {
  const { parseToken } = await import("../../security/token.ts");
  const provided = argument ?? (env.LOCKD_TOKEN || "-");
  if (provided !== "-") return parseToken(provided);
  const { ask, canAsk } = await import("../../../../cli/input/prompt.ts");
  const { limitedText } = await import("../../../../cli/input/input-text.ts");
  const entered = await (canAsk()
    ? ask("Token:")
    : limitedText(process.stdin, "stdin", tokenBytesMax));
  if (entered.trim() !== "") return parseToken(entered);
  throw new UsageError(
    "give the token of lockd tc invite: as argument, in LOCKD_TOKEN or on stdin",
  );
}
