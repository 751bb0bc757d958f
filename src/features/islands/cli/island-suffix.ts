/** Only `--also` and `--participant` read `KEY@ISLAND`. Elsewhere all of it is the key's name. */
import { isIslandName } from "../../../api/island-name.ts";
import type { Lockd } from "../../../api/lockd.ts";
import { withoutRetries } from "../../../api/transport-call.ts";
import { type ConnectInput, clientConfig, type Mode } from "../../../cli/connection/mode.ts";
import { noteOnce } from "../../../cli/output/output.ts";
import { knownCluster, namedIslands } from "./cluster-names.ts";

/** Milliseconds that the server gets to name its islands; a warning is not worth a longer wait. */
const statusMsMax = 2_000;

interface Target {
  readonly lockd: Lockd;
  readonly mode: Mode;
}

/** Warns if the key ends in `@` and the name of an island that this client knows. */
export async function warnOfIslandSuffix(
  key: string,
  input: ConnectInput,
  target: Target,
): Promise<void> {
  const name = key.slice(key.lastIndexOf("@") + 1);
  if (!isIslandName(name)) return;
  const names = await knownNames(input, target);
  if (!names.some((island) => island.name === name)) return;
  const plain = key.slice(0, -name.length - 1);
  const advice = `for ${plain} on the island ${name}, write ${plain} --island ${name}`;
  noteOnce(`"${key}" is the whole name of a key here, and selects no island; ${advice}`, true);
}

async function knownNames(
  input: ConnectInput,
  { lockd, mode }: Target,
): Promise<readonly { readonly name?: string | undefined }[]> {
  const config = await clientConfig(input);
  const configured = namedIslands(config, input.env);
  if (mode.kind !== "server") return configured;
  const call = withoutRetries({ signal: AbortSignal.timeout(statusMsMax) });
  // The command itself reports a server that does not respond.
  const cluster =
    (await knownCluster({ input, config, home: mode })) ??
    (await lockd.islands.status({}, call).catch(() => undefined));
  return [...configured, ...(cluster?.islands ?? [])];
}
