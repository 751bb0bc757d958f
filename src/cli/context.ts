/** Input and output of the `lockd context` commands. */

import { existsSync } from "node:fs";
import path from "node:path";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import { parseEndpoints } from "../client/transports/http/endpoints.ts";
import { expandHome } from "../platform/files/home-directory.ts";
import { withoutSecrets } from "../platform/text.ts";
import { firstGiven, parseWhole } from "../platform/values.ts";
import { filesOfBundle } from "../security/separate-files.ts";
import {
  activeContext,
  type Context,
  type ContextFile,
  type ContextSetting,
  contextSettings,
} from "./connection/contexts.ts";
import { note } from "./output/output.ts";
import { columns, table } from "./output/plain-text.ts";

type FlagValues = Readonly<Record<string, unknown>>;

const targetSettings = ["server", "island", "store"] as const;

/** The context that a command names, or else the one in effect. @throws UsageError */
export function namedOrActive(name: string | undefined, flag: string | undefined): string {
  const found = name ?? activeContext(flag, process.env)?.name;
  if (found !== undefined) return found;
  throw new UsageError("no context is in effect; name one (see lockd context list)");
}

/** Takes only flags from the command line, never environment variables. @throws UsageError */
export function contextInput(flags: FlagValues, typed: ReadonlySet<string>): Context {
  return withOneTarget(typedSettings(flags, typed));
}

/** `before` with the typed settings; a new target replaces the old one. @throws UsageError */
export function changedContext(before: Context, flags: FlagValues, typed: ReadonlySet<string>) {
  const changes = typedSettings(flags, typed);
  if (Object.keys(changes).length === 0) {
    throw new UsageError("name a setting to change, such as --server A,B or --namespace NAME");
  }
  if (!targetSettings.some((target) => changes[target])) return { ...before, ...changes };
  const { server, island: _, store: __, inviter, ...kept } = before;
  // `inviter` identifies the island, so it stays only while one of that island's servers does.
  const isSameStore = serverUrls(changes.server).some((url) => serverUrls(server).includes(url));
  return withOneTarget({ ...kept, ...(inviter && isSameStore && { inviter }), ...changes });
}

function withOneTarget(context: Context): Context {
  if (targetSettings.filter((target) => context[target]).length === 1) return context;
  throw new UsageError("a context needs exactly one of --server, --island and --store");
}

function typedSettings(flags: FlagValues, typed: ReadonlySet<string>): Context {
  const settings: Partial<Record<ContextSetting, string>> = {};
  for (const setting of contextSettings) {
    const value = typed.has(setting) ? String(flags[setting]).trim() : "";
    if (value !== "") settings[setting] = value;
  }
  serverUrls(settings.server);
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
    const files = filesOfBundle(settings.bundle);
    const missing = files.find((file) => !existsSync(file));
    const what = files.length > 1 ? "file" : "bundle";
    if (missing !== undefined) throw new UsageError(`there is no ${what} ${missing}`);
  }
  const keyFile = settings["storage-key-file"];
  if (keyFile) settings["storage-key-file"] = path.resolve(expandHome(keyFile, process.env));
  if (settings.retries !== undefined) parseWhole(settings.retries, "--retries", -1);
  return settings;
}

/** The URLs in a value of `--server`, each once. @throws UsageError */
export function serverUrls(text: string | undefined): string[] {
  try {
    return text === undefined ? [] : parseEndpoints(text).map(({ url }) => url);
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
