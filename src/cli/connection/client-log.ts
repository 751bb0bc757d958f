/**
 * The log of `--verbose` and `--log-level`: which store or server a command uses, and its retries.
 */

import { appendFileSync } from "node:fs";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { expandHome } from "../../platform/files/home-directory.ts";
import { firstGiven, logLevels, parseLogLevel } from "../../platform/values.ts";
import { note, writeOut } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { clientValue, type LoadedConfig } from "./config-file.ts";
import type { ConnectInput } from "./mode.ts";

type ClientLog = (level: "warn" | "debug", text: string) => void;

/** Undefined when off. @throws UsageError for an unknown level, or an unwritable file */
export function clientLog(
  { flags, env }: ConnectInput,
  config: LoadedConfig,
): ClientLog | undefined {
  const provided = firstGiven(flags["log-level"], clientValue(config, "log_level"));
  const wanted = flags.verbose === true ? "trace" : parseLogLevel(provided ?? "none");
  if (wanted === "none") return undefined;
  const output = firstGiven(flags["log-output"], clientValue(config, "log_output"));
  const write = writerTo(output ?? "stderr", env);
  const mark = provided === undefined ? "" : " app=lockd sys=client.cli";
  return (level, text) => {
    if (logLevels.indexOf(level) <= logLevels.indexOf(wanted)) write(text + mark);
  };
}

function writerTo(output: string, env: NodeJS.ProcessEnv): (line: string) => void {
  if (output === "stderr") return note;
  if (output === "stdout" || output === "-") return (line) => void writeOut(asLines(line));
  const append = (text: string): void => {
    try {
      appendFileSync(expandHome(output, env), text, { mode: 0o644 });
    } catch (error) {
      const message = `--log-output ${output} cannot be written: ${reasonOf(error)}`;
      // Once the command is under way, its log must not make it fail.
      if (text === "") throw new UsageError(message, error);
      note(message);
    }
  };
  append("");
  return (line) => append(asLines(`${new Date().toISOString()} ${line}`));
}
