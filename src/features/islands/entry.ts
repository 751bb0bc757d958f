/**
 * What other features use of islands: the health of a cluster, which is read from its status, and
 * the parts of `lockd doctor`, which are loaded when they are called.
 */
import type { LoadedConfig } from "../../cli/connection/config-file.ts";
import type { ConnectInput } from "../../cli/connection/mode.ts";
import type { Finding } from "../../cli/output/finding.ts";

export { islandProblems, islandsSummary, quorumOf, voterIn } from "./api/island-health.ts";

/** The input for another island if the usual one does not respond, else `input`. Prints nothing. */
export async function respondingInput(input: ConnectInput): Promise<ConnectInput> {
  return (await import("./cli/other-islands.ts")).respondingInput(input, { isQuiet: true });
}

/** Warns of contexts that name an island which has left the cluster. */
export async function contextFindings(
  input: ConnectInput,
  config: LoadedConfig,
): Promise<Finding[]> {
  return (await import("./cli/doctor-findings.ts")).contextFindings(input, config);
}

/** Warns if no island has `ca.pem` any more. `directory` is the config directory. */
export async function lostCaFindings(directory: string | undefined): Promise<Finding[]> {
  return (await import("./cli/doctor-findings.ts")).lostCaFindings(directory);
}
