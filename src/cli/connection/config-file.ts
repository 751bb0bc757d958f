/** Finds and reads the optional configuration file. */

import { lstatSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";
import { expandHome, knownConfigDirectory } from "../../platform/files/home-directory.ts";
import { readSmallFile } from "../../platform/files/small-file.ts";
import { shellWord } from "../../platform/text.ts";
import { noteOnce } from "../output/output.ts";
import type { ActiveContext, ContextSetting } from "./contexts.ts";

export interface LoadedConfig {
  /** Undefined when there is no file. */
  readonly path: string | undefined;
  readonly values: Readonly<Record<string, unknown>>;
  /** Takes precedence over the file's `client:` section. */
  readonly context?: ActiveContext | undefined;
}

/**
 * Loads the file named by flag or environment, which must exist, or else the optional default one.
 * @throws UsageError
 */
export async function loadConfig(
  given: string | undefined,
  env: NodeJS.ProcessEnv,
): Promise<LoadedConfig> {
  const explicit = given ?? (env.LOCKD_CONFIG === "" ? undefined : env.LOCKD_CONFIG);
  const directory = explicit === undefined ? knownConfigDirectory(env) : "";
  if (directory === undefined) return { path: undefined, values: {} };
  const file = path.resolve(directory, expandHome(explicit ?? "config.yaml", env));
  const text = configText(file, explicit !== undefined);
  if (text === undefined) return { path: undefined, values: {} };
  return { path: file, values: await parseConfig(file, text) };
}

function configText(file: string, mustExist: boolean): string | undefined {
  // A dangling symbolic link counts as a config file: its target may be on an unmounted disk.
  const found = orUndefined(() => statSync(file)) ?? orUndefined(() => lstatSync(file));
  if (!mustExist && !found?.isFile() && !found?.isSymbolicLink()) return undefined;
  let bytes: Uint8Array;
  try {
    bytes = readSmallFile(file);
  } catch (error) {
    // Fatal for the default file too: ignoring it could select the wrong store.
    throw new UsageError(`the config file ${file} cannot be read: ${reasonOf(error)}`, error);
  }
  return readText(bytes, `the config file ${file}`);
}

async function parseConfig(file: string, text: string): Promise<Record<string, unknown>> {
  const { parseYaml, yamlProblem } = await import("../input/yaml-json.ts");
  const { yaml, document } = await parseYaml(text, `the config file ${file}`);
  yaml.visit(document, {
    // Keep the text of `namespace: 2024.10`; as a number it would become 2024.1.
    Pair: (_, { key, value }) => {
      const isNumber = yaml.isScalar(value) && typeof value.value === "number";
      if (isNumber && String(key).endsWith("namespace")) value.value = value.source;
    },
  });
  let parsed: unknown;
  try {
    parsed = document.toJS();
  } catch (error) {
    throw new UsageError(`the config file ${file} is not YAML: ${yamlProblem(error)}`);
  }
  if (parsed === null || parsed === undefined) return {};
  if (typeof parsed !== "object" || Array.isArray(parsed)) {
    const advice = variablesIn(text).length > 0 ? `; ${loadAdvice(file)}` : "";
    throw new UsageError(`the config file ${file} must be a mapping of names to values${advice}`);
  }
  return parsed as Record<string, unknown>;
}

/** A setting from the context, else from the file, where names have underscores for dashes. */
export function clientSetting(config: LoadedConfig, flag: ContextSetting): string | undefined {
  return config.context?.settings[flag] ?? clientValue(config, flag.replaceAll("-", "_"));
}

/** A value below `client:`, by its dotted path; lists become comma-separated text. */
export function clientValue(config: LoadedConfig, dotted: string): string | undefined {
  let at: unknown = config.values.client;
  for (const name of dotted.split(".")) {
    if (typeof at !== "object" || at === null) return undefined;
    at = (at as Record<string, unknown>)[name];
  }
  return textOf(at);
}

/** The environment variable of a server setting. */
export function variableOf(key: string): string {
  return `LOCKD_${key.toUpperCase().replaceAll("-", "_")}`;
}

/** A server setting, from the top level of the file. */
export function serverValue(config: LoadedConfig, key: string): string | undefined {
  return textOf(config.values[key]);
}

function textOf(value: unknown): string | undefined {
  if (value === undefined || value === null || value === "") return undefined;
  return Array.isArray(value) ? value.join(",") : String(value);
}

/** The names of lockd's variables that a text in the form of a `.env` file sets. */
function variablesIn(text: string): string[] {
  return text.match(/(?<=^[ \t]*(?:export[ \t]+)?)LOCKD_\w+(?=[ \t]*=)/gm) ?? [];
}

function loadAdvice(file: string): string {
  return `lockd reads no .env file; load it first with: set -a; . ${shellWord(file)}; set +a`;
}

/**
 * lockd reads no `.env` file, but the user may expect it to. Warns if `./.env` sets one of the
 * `wanted` variables, and the environment does not.
 */
export function noteEnvFile(env: NodeJS.ProcessEnv, wanted: RegExp): void {
  const file = "./.env";
  // Secret managers offer the file as a named pipe, which would block.
  const text = orUndefined(() =>
    statSync(file).isFile() ? readText(readSmallFile(file), file) : "",
  );
  const name = variablesIn(text ?? "").find((one) => wanted.test(one) && env[one] === undefined);
  if (name !== undefined) noteOnce(`${file} sets ${name}, but ${loadAdvice(file)}`, true);
}
