/** Variables that let the commands of a shell, or of a child process, connect as this one did. */

import path from "node:path";
import { firstGiven } from "../../platform/values.ts";
import type { LoadedConfig } from "./config-file.ts";
import type { ConnectInput, Mode, Variables } from "./mode.ts";

type Env = NodeJS.ProcessEnv;

/** Lists the variables that lockd set where the user had none, so that it can take them back. */
export const addedVariable = "LOCKD_CLIENT_ADDED";

export function addedNames(env: Env): readonly string[] {
  return env[addedVariable]?.match(/\bLOCKD_\w+/g) ?? [];
}

/** True if an island or context is named that is not the server of the environment. */
export function leavesExports(
  { env }: ConnectInput,
  { context }: LoadedConfig,
  mode: Mode,
): boolean {
  if (mode.kind !== "server" || mode.endpoints === env.LOCKD_CLIENT_SERVER) return false;
  return mode.island !== undefined || mode.source === `--context ${context?.name}`;
}

/** The variables, and the list of those among them that are new to this environment. */
export function handedOff(given: Variables, env: Env): Variables {
  // Bundles are found in the config directory, also after a `cd`.
  const { LOCKD_CONFIG_DIR: directory = "" } = env;
  const isRelative = /^[^~]/.test(directory) && !path.isAbsolute(directory);
  const variables = isRelative ? { ...given, LOCKD_CONFIG_DIR: path.resolve(directory) } : given;
  const added = Object.keys(variables).filter((name) => firstGiven(env[name]) === undefined);
  if (added.length === 0) return variables;
  return { ...variables, [addedVariable]: [...addedNames(env), ...added].join(",") };
}

/** True if the command line says where to go, or how: the next command would not know it. */
export function namesPlace({ typed }: ConnectInput): boolean {
  const flags = ["server", "store", "island", "context", "inline", "config", "bundle"];
  return [...flags, "disable-mtls"].some((flag) => typed.has(flag));
}
