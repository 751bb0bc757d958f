/** The checks of `lockd doctor` that read what this machine has stored about its cluster. */

import { existsSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { LoadedConfig } from "../../../cli/connection/config-file.ts";
import { readContexts } from "../../../cli/connection/contexts.ts";
import { type ConnectInput, homeOf } from "../../../cli/connection/mode.ts";
import { type Finding, warnFinding } from "../../../cli/output/finding.ts";
import { shellWord } from "../../../platform/text.ts";
import { clusterIslandList, leftAdvice } from "./cluster-names.ts";
import { islandOf } from "./other-islands.ts";

/** Checks the contexts of `lockd connect` against the islands that the cluster has now. */
export async function contextFindings(
  input: ConnectInput,
  config: LoadedConfig,
): Promise<Finding[]> {
  const { name: current, settings: used } = config.context ?? {};
  if (used?.inviter === undefined || homeOf(input, config)?.endpoints !== used.server) return [];
  // A silent server is reported by the checks of servers.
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

/** The list of islands records which servers have said that they have `ca.pem`. */
export async function lostCaFindings(directory: string | undefined): Promise<Finding[]> {
  if (directory === undefined || existsSync(path.join(directory, "ca.pem"))) return [];
  if (!existsSync(path.join(directory, "islands.json"))) return [];
  const { IslandFile } = await import("../storage/island-file.ts");
  const { servers = [], former = [] } = orUndefined(() => new IslandFile(directory).current) ?? {};
  const holder = former.findLast(({ holdsCa }) => holdsCa);
  if (holder === undefined || servers.some(({ holdsCa }) => holdsCa)) return [];
  const effect = "so the cluster can neither invite nor renew certificates";
  const text = `no island has had ca.pem since ${holder.name ?? holder.endpoint} left, ${effect}`;
  return [
    warnFinding("certificate", text, `restore ca.pem from its backup into ${shellWord(directory)}`),
  ];
}
