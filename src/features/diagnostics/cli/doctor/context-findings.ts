/** Checks the contexts of `lockd connect` against the islands that the cluster has now. */

import type { LoadedConfig } from "../../../../cli/connection/config-file.ts";
import { readContexts } from "../../../../cli/connection/contexts.ts";
import { type ConnectInput, homeOf } from "../../../../cli/connection/mode.ts";
import { clusterIslandList, leftAdvice } from "../../../islands/cli/cluster-names.ts";
import { islandOf } from "../../../islands/cli/other-islands.ts";
import { type Finding, warnFinding } from "./finding.ts";

export async function contextFindings(
  input: ConnectInput,
  config: LoadedConfig,
): Promise<Finding[]> {
  const { name: current, settings: used } = config.context ?? {};
  if (used?.inviter === undefined || homeOf(input, config)?.endpoints !== used.server) return [];
  // A silent server is reported by `serverFindings`.
  const cluster = await clusterIslandList(input, config).catch(() => undefined);
  if (cluster === undefined || cluster.islands.length === 0) return [];
  return [...readContexts(input.env).contexts].flatMap(([name, context]) => {
    // A context with another bundle may belong to another cluster.
    if (context.inviter === undefined || context.bundle !== used.bundle) return [];
    if (cluster.hasLeft ? name !== current : islandOf(cluster, context) !== undefined) return [];
    const text = `${name} names ${context.server}, which is no longer an island of the cluster`;
    const fix = name === current ? leftAdvice : `lockd context remove ${name}`;
    return warnFinding("context", text, fix);
  });
}
