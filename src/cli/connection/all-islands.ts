/** `--all-islands`: a reading command runs once for each island of the config file. */
import { printJson } from "../../api/json-text.ts";
import { UsageError } from "../../api/usage-error.ts";
import { plainText } from "../../platform/text.ts";
import { failureReport } from "../output/failure-report.ts";
import { collectOut, note, noteLines, prettyJson, writeOut } from "../output/output.ts";
import { allIslandNames, type ConnectInput, clientConfig } from "./mode.ts";
import { islandInput, knownIsland, namedIslands, placeFlags } from "./named-islands.ts";

/**
 * An island that fails is reported and does not stop the others; the first such failure gives the
 * exit code. JSON becomes one object, by the names of the islands.
 * @throws UsageError
 */
export async function runOnAllIslands(
  input: ConnectInput,
  form: string,
  run: (input: ConnectInput) => Promise<void>,
): Promise<void> {
  const other = [...placeFlags, "endpoint"].find(
    (flag) => flag !== "context" && input.typed.has(flag),
  );
  if (other !== undefined) throw new UsageError(`--all-islands and --${other} cannot be combined`);
  const config = await clientConfig(input);
  const islands = namedIslands(config, input.env);
  const members: string[] = [];
  for (const name of allIslandNames(config)) {
    const part = () => run(islandInput(input, knownIsland(islands, name)));
    const add = (json: string) => members.push(`${printJson(name)}:${json}`);
    try {
      if (form === "text") await writeOut(`# island: ${plainText(name)}\n`).then(part);
      else add(compact(await collectOut(part), form));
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
  if (form !== "text") await writeOut(prettyJson(`{${members.join(",")}}`));
}

/** Not parsed, so that the numbers in documents keep all their digits. */
function compact(printed: string, form: string): string {
  const text = form === "lines" ? `[${printed.trimEnd().replaceAll("\n", ",")}]` : printed;
  return text.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");
}
