/** Input and output of the `lockd context` commands. */

import { existsSync } from "node:fs";
import path from "node:path";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import { parseEndpoints } from "../client/transports/http/endpoints.ts";
import { expandHome } from "../platform/home-directory.ts";
import { withoutSecrets } from "../platform/text.ts";
import { firstGiven, parseWhole } from "../platform/values.ts";
import {
  type Context,
  type ContextFile,
  type ContextSetting,
  contextSettings,
} from "./connection/contexts.ts";
import { note } from "./output/output.ts";
import { columns, table } from "./output/plain-text.ts";

/** Takes only flags from the command line, never environment variables. @throws UsageError */
export function contextInput(
  flags: Readonly<Record<string, unknown>>,
  typed: ReadonlySet<string>,
): Context {
  const settings: Partial<Record<ContextSetting, string>> = {};
  for (const setting of contextSettings) {
    const value = typed.has(setting) ? String(flags[setting]).trim() : "";
    if (value !== "") settings[setting] = value;
  }
  const targets = (["server", "island", "store"] as const).filter((target) => settings[target]);
  if (targets.length !== 1) {
    throw new UsageError("a context needs exactly one of --server, --island and --store");
  }
  if (settings.server !== undefined) checkServer(settings.server);
  const { store } = settings;
  if (store !== undefined && !/^[a-z0-9+.-]+:\/\/\S/i.test(store)) {
    const examples = "disk:///var/lib/lockd or aws://bucket/prefix";
    throw new UsageError(
      `"${withoutSecrets(store)}" is not a store URL; write for example ${examples}`,
    );
  }
  // The context is used from other directories.
  if (settings.bundle !== undefined) {
    settings.bundle = path.resolve(expandHome(settings.bundle, process.env));
    if (!existsSync(settings.bundle)) throw new UsageError(`there is no bundle ${settings.bundle}`);
  }
  if (settings.retries !== undefined) parseWhole(settings.retries, "--retries", -1);
  return settings;
}

function checkServer(text: string): void {
  try {
    parseEndpoints(text);
  } catch (error) {
    throw new UsageError(reasonOf(error), error);
  }
}

/** `current` is the active context, however it was selected. */
export function contextListText(file: ContextFile, current: string | undefined): string {
  const rows = [...file.contexts].map(([name, context]) => [
    name === current ? "*" : "",
    name,
    targetText(context),
    context.namespace ?? "",
  ]);
  return table(["", "NAME", "USES", "NAMESPACE"], rows);
}

export function contextListJson(file: ContextFile, current: string | undefined): unknown {
  return [...file.contexts].map(([name, context]) => contextJson(name, context, current));
}

export function contextJson(name: string, context: Context, current: string | undefined): unknown {
  return { name, current: name === current, ...Object.fromEntries(settingRows(context)) };
}

export function contextText(name: string, context: Context, current: string | undefined): string {
  const inEffect = name === current ? "yes" : "no";
  return columns([["name", name], ["current", inEffect], ...settingRows(context)]);
}

function settingRows(context: Context): [string, string][] {
  return contextSettings.flatMap((setting): [string, string][] => {
    const value = context[setting];
    return value === undefined ? [] : [[setting, withoutSecrets(value)]];
  });
}

function targetText({ server, island, store }: Context): string {
  if (server !== undefined) return withoutSecrets(server);
  if (island !== undefined) return `island ${island}`;
  return store === undefined ? "" : withoutSecrets(store);
}

/** Variables that override the context selected with `lockd context use`. */
const variables = [
  "LOCKD_CONTEXT",
  "LOCKD_CLIENT_SERVER",
  "LOCKD_CLIENT_ISLAND",
  "LOCKD_CLIENT_STORE",
] as const;

/** Warns when variables of this shell, such as those `acquire` exports, override the context. */
export function noteContextOverrides(context: string, env: NodeJS.ProcessEnv): void {
  const provided = (name: string): string | undefined => firstGiven(env[name]);
  const set = variables.filter(
    (name) => provided(name) !== undefined && provided(name) !== context,
  );
  if (set.length === 0) return;
  const goes = set.length === 1 ? "is set in this shell and goes" : "are set in this shell and go";
  note(`${set.join(", ")} ${goes} before the context; unset ${set.join(" ")} to use it`);
}
