/**
 * Exports connection settings, so that later commands of a shell, or a child process, reach the
 * same target: the same store or server.
 */

import path from "node:path";
import { withoutToken } from "../../platform/text.ts";
import { firstGiven } from "../../platform/values.ts";
import { exportLine, unsetLine } from "../output/eval-output.ts";
import type { LoadedConfig } from "./config-file.ts";
import type { ConnectInput, Mode, Variables } from "./mode.ts";

type Env = NodeJS.ProcessEnv;

/** Lists the variables that lockd set where the user had none. */
export const addedVariable = "LOCKD_CLIENT_ADDED";

export function addedNames(env: Env): readonly string[] {
  return env[addedVariable]?.match(/\bLOCKD_\w+/g) ?? [];
}

/** True if the command selects an island or context other than the server in the environment. */
export function overridesExportedServer(
  { env }: ConnectInput,
  { context }: LoadedConfig,
  mode: Mode,
): boolean {
  if (mode.kind !== "server" || mode.endpoints === env.LOCKD_CLIENT_SERVER) return false;
  return mode.island !== undefined || mode.source === `--context ${context?.name}`;
}

/** Adds `LOCKD_CLIENT_ADDED`, which lists those of the variables that this environment lacks. */
export function variablesToExport(provided: Variables, env: Env): Variables {
  // Make the config directory absolute, so that its bundles are still found after a `cd`.
  const { LOCKD_CONFIG_DIR: directory = "" } = env;
  const isRelative = /^[^~]/.test(directory) && !path.isAbsolute(directory);
  const variables = isRelative
    ? { ...provided, LOCKD_CONFIG_DIR: path.resolve(directory) }
    : provided;
  const added = Object.keys(variables).filter((name) => firstGiven(env[name]) === undefined);
  if (added.length === 0) return variables;
  return { ...variables, [addedVariable]: [...addedNames(env), ...added].join(",") };
}

/** True if the command line chooses the store or server. */
export function choosesTarget({ typed }: ConnectInput): boolean {
  const flags = ["server", "store", "island", "context", "inline", "config"];
  return flags.some((flag) => typed.has(flag));
}

/** True if the command line has connection flags, which the shell's next command would lack. */
export function namesTarget(input: ConnectInput): boolean {
  const flags = ["bundle", "storage-key-file", "server-name", "disable-mtls"];
  return choosesTarget(input) || flags.some((flag) => input.typed.has(flag));
}

type Subject = "QUEUE" | "BEGUN";

/**
 * The variable with the id of the message (`QUEUE`) or transaction (`BEGUN`) to which an exported
 * target applies. `PLACE_OF` is its released name.
 */
export const targetIdVariable = (subject: Subject): string => `LOCKD_${subject}_PLACE_OF`;

function variablesOf(subject: Subject) {
  return {
    server: `LOCKD_${subject}_SERVER`,
    store: `LOCKD_${subject}_STORE`,
    bundle: `LOCKD_${subject}_BUNDLE`,
    "server-name": `LOCKD_${subject}_SERVER_NAME`,
    "storage-key-file": `LOCKD_${subject}_STORAGE_KEY_FILE`,
    "disable-mtls": `LOCKD_${subject}_DISABLE_MTLS`,
  };
}

export const queueTargetVariables: readonly string[] = [
  targetIdVariable("QUEUE"),
  ...Object.values(variablesOf("QUEUE")),
];

/** Shell lines that export the target named on the command line, replacing any earlier one. */
export function targetExportLines(subject: Subject, id: string, input: ConnectInput, mode: Mode) {
  if (!namesTarget(input)) return "";
  const variables = variablesOf(subject);
  const provided = mode.variables ?? {};
  const target = {
    [targetIdVariable(subject)]: id,
    [variables.server]: mode.kind === "server" ? mode.endpoints : undefined,
    [variables.store]: mode.kind === "inline" ? withoutToken(mode.storeUrl) : undefined,
    [variables.bundle]: provided.LOCKD_CLIENT_BUNDLE ?? provided.LOCKD_BUNDLE,
    [variables["server-name"]]: provided.LOCKD_CLIENT_SERVER_NAME,
    [variables["storage-key-file"]]: provided.LOCKD_STORAGE_KEY_FILE,
    [variables["disable-mtls"]]: provided.LOCKD_CLIENT_DISABLE_MTLS,
  };
  const lines = Object.entries(target).flatMap(([name, value]) => {
    if (value !== undefined) return `${exportLine(name, value)}\n`;
    return name in input.env ? `${unsetLine(name)}\n` : [];
  });
  return lines.join("");
}

/** For a command about a message: as if the flags of its `dequeue` were repeated. */
export function withQueueTarget(input: ConnectInput, messageId: string | undefined): ConnectInput {
  return withExportedTarget("QUEUE", messageId, input);
}

/** For a command in a transaction: as if the flags of its `txn begin` were repeated. */
export function withTxnTarget(input: ConnectInput, txnId: string | undefined): ConnectInput {
  return withExportedTarget("BEGUN", txnId, input);
}

function withExportedTarget(
  subject: Subject,
  id: string | undefined,
  input: ConnectInput,
): ConnectInput {
  const { env, typed } = input;
  if (id === undefined || id !== env[targetIdVariable(subject)]) return input;
  if (choosesTarget(input)) return input;
  const variables = Object.entries(variablesOf(subject));
  const provided = variables.flatMap(([flag, name]): [string, unknown][] => {
    const value = env[name];
    if (!value || typed.has(flag)) return [];
    if (flag === "store") return Object.entries({ store: value, inline: true });
    return [[flag, flag === "disable-mtls" || value]];
  });
  return {
    ...input,
    flags: { ...input.flags, ...Object.fromEntries(provided) },
    typed: new Set([...typed, ...provided.map(([flag]) => flag)]),
  };
}
