/** Connects a command to an island by its name, or to all islands in turn. */

import { printJson } from "../../../api/json-text.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { type Connection, connect } from "../../../cli/connection/connect.ts";
import { type ConnectInput, clientConfig, islandNames } from "../../../cli/connection/mode.ts";
import { failureReport } from "../../../cli/output/failure-report.ts";
import { collectOut, note, noteLines, prettyJson, writeOut } from "../../../cli/output/output.ts";
import { plainText } from "../../../platform/text.ts";
import { allIslands, type NamedIsland, namedIslands } from "./cluster-names.ts";

/** The flags that say where a command connects. */
const targetFlags = ["server", "island", "context", "store", "inline"] as const;

/**
 * `input` with that island as its target. `--bundle` still applies if the island has no bundle of
 * its own.
 */
export function islandInput(input: ConnectInput, island: NamedIsland): ConnectInput {
  const { name, flag, hasBundle } = island;
  const replaced: readonly string[] = hasBundle ? [...targetFlags, "bundle"] : targetFlags;
  const flags = Object.entries(input.flags).filter(([provided]) => !replaced.includes(provided));
  const typed = [...input.typed].filter((provided) => !replaced.includes(provided));
  return {
    ...input,
    credentials: undefined,
    clusterIsland: undefined,
    flags: { ...Object.fromEntries(flags), [flag]: name },
    typed: new Set([...typed, flag]),
  };
}

/** `input` with the island of that name as its target: a local one, or else the cluster's. */
function inputOn(input: ConnectInput, local: readonly NamedIsland[], name: string): ConnectInput {
  const island = local.find((one) => one.name === name);
  return island ? islandInput(input, island) : { ...input, clusterIsland: { name } };
}

/**
 * Connects to the island of that name, wherever the command itself connects. The caller closes it.
 * @throws UsageError for an unknown name
 */
export async function connectIsland(input: ConnectInput, name: string): Promise<Connection> {
  const all = namedIslands(await clientConfig(input), input.env);
  return await connect(inputOn(input, all, name));
}

/**
 * Implements `--all-islands`. A failing island is reported and does not stop the others; the first
 * failure gives the exit code. JSON output becomes one object, keyed by island name.
 * @throws UsageError
 */
export async function runOnAllIslands(
  input: ConnectInput,
  format: string,
  run: (input: ConnectInput) => Promise<void>,
): Promise<void> {
  const config = await clientConfig(input);
  // `--server` names the cluster, unless the config file lists the islands.
  const allowed = islandNames(config).length === 0 ? ["context", "server"] : ["context"];
  const other = [...targetFlags, "endpoint"].find(
    (flag) => !allowed.includes(flag) && input.typed.has(flag),
  );
  if (other !== undefined) throw new UsageError(`--all-islands and --${other} cannot be combined`);
  const islands = namedIslands(config, input.env);
  const fields: string[] = [];
  for (const { name } of await allIslands(input, config)) {
    const work = () => run(inputOn(input, islands, name));
    const add = (json: string) => fields.push(`${printJson(name)}:${json}`);
    try {
      if (format === "text") await writeOut(`# island: ${plainText(name)}\n`).then(work);
      else add(compact(await collectOut(work), format));
    } catch (error) {
      const { exitCode, json, text } = failureReport(error);
      process.exitCode ||= exitCode;
      add(printJson(json));
      const named = text.replace("lockd: ", () => `lockd: island ${plainText(name)}: `);
      if (input.typed.has("json")) note(printJson({ island: name, ...json }));
      else noteLines(named);
      if (json.error === "interrupted") break;
    }
  }
  if (format !== "text") await writeOut(prettyJson(`{${fields.join(",")}}`));
}

/** Removes white space without parsing, so that the numbers in documents keep all their digits. */
function compact(printed: string, format: string): string {
  const text = format === "lines" ? `[${printed.trimEnd().replaceAll("\n", ",")}]` : printed;
  return text.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");
}
