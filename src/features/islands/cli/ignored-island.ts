/** Warnings for a command line that names an island to which the command does not go. */
import { isIslandName, shortHash } from "../../../api/island-name.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { withoutRetries } from "../../../api/transport-call.ts";
import { type ConnectInput, clientConfig, homeOf } from "../../../cli/connection/mode.ts";
import { noteOnce } from "../../../cli/output/output.ts";
import { shellWord } from "../../../platform/text.ts";
import { knownCluster, namedIslands, urlsOf } from "./cluster-names.ts";

/** Milliseconds that the server gets to name its islands; a warning is not worth a longer wait. */
const statusMsMax = 2_000;

/** `flag` has named the server, and wins over `--island`. Undefined if both mean one island. */
export async function ignoredIslandWarning(
  input: ConnectInput,
  flag: string,
  server: { readonly lockd: Lockd; readonly endpoints: string },
): Promise<string | undefined> {
  const wanted = input.flags.island ?? "";
  const config = await clientConfig(input);
  const local = namedIslands(config, input.env).find(({ name }) => name === wanted);
  const isAt = (urls: readonly string[] = []): boolean =>
    urlsOf(local?.endpoints).some((url) => urls.includes(url));
  if (isAt(urlsOf(server.endpoints))) return undefined;
  const { name, backendHash = "", islands = [] } = (await quickStatus(server.lockd)) ?? {};
  const own = islands.find((one) => one.backendHash === backendHash);
  if (wanted === name || wanted === shortHash(backendHash) || isAt(own?.endpoints))
    return undefined;
  const target = name === undefined ? "the server" : `a server of the island ${name}`;
  const advice = `to reach ${wanted} through that server, name it in LOCKD_CLIENT_SERVER instead`;
  return `--island ${wanted} is ignored, because --${flag} names ${target}; ${advice}`;
}

/**
 * Warns if the key ends in `@` and the name of an island that this client knows. Only `--also` and
 * `--participant` read `KEY@ISLAND`.
 */
export async function warnOfIslandSuffix(
  key: string,
  input: ConnectInput,
  lockd: Lockd,
): Promise<void> {
  const name = key.slice(key.lastIndexOf("@") + 1);
  if (!isIslandName(name) || !(await isKnownIsland(name, input, lockd))) return;
  const plain = key.slice(0, -name.length - 1);
  const advice = `for ${plain} on the island ${name}, write ${shellWord(plain)} --island ${name}`;
  noteOnce(`"${key}" is the whole name of a key here, and selects no island; ${advice}`, true);
}

async function isKnownIsland(name: string, input: ConnectInput, lockd: Lockd): Promise<boolean> {
  const isIn = (islands: readonly { readonly name?: string | undefined }[] = []): boolean =>
    islands.some((island) => island.name === name);
  const config = await clientConfig(input);
  if (isIn(namedIslands(config, input.env))) return true;
  const home = homeOf(input, config);
  if (home === undefined) return false;
  if (isIn((await knownCluster({ input, config, home }))?.islands)) return true;
  return isIn((await quickStatus(lockd))?.islands);
}

function quickStatus(lockd: Lockd): Promise<IslandsStatus | undefined> {
  const call = withoutRetries({ signal: AbortSignal.timeout(statusMsMax) });
  // The command itself reports a server that does not respond.
  return lockd.islands.status({}, call).catch(() => undefined);
}
