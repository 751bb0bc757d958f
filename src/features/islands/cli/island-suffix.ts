/** Only `--also` and `--participant` read `KEY@ISLAND`. Elsewhere all of it is the key's name. */
import { isIslandName } from "../../../api/island-name.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { withoutRetries } from "../../../api/transport-call.ts";
import { type ConnectInput, clientConfig, homeOf } from "../../../cli/connection/mode.ts";
import { noteOnce } from "../../../cli/output/output.ts";
import { shellWord } from "../../../platform/text.ts";
import { knownCluster, namedIslands } from "./cluster-names.ts";

/** Milliseconds that the server gets to name its islands; a warning is not worth a longer wait. */
const statusMsMax = 2_000;

/** Warns if the key ends in `@` and the name of an island that this client knows. */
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
  const call = withoutRetries({ signal: AbortSignal.timeout(statusMsMax) });
  // The command itself reports a server that does not respond.
  const status = await lockd.islands.status({}, call).catch(() => undefined);
  return isIn(status?.islands);
}
