/**
 * Contexts are named sets of connection settings. They have their own file beside the config file,
 * because rewriting that one would lose the user's comments.
 */

import path from "node:path";
import { LockdError } from "../../api/errors.ts";
import { isJsonObject } from "../../api/json-text.ts";
import { nearest } from "../../api/nearest.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";
import {
  configDirectory,
  isClosed,
  knownConfigDirectory,
} from "../../platform/files/home-directory.ts";
import { readSmallFile } from "../../platform/files/small-file.ts";
import { lastValue } from "../output/eval-output.ts";

/** A sanity limit. */
const contextsMax = 1_000;

/** Settings a context may hold; spelled as the flags. */
export const contextSettings = [
  "server",
  "island",
  "store",
  "namespace",
  "bundle",
  "server-name",
  "storage-key-file",
  "disable-mtls",
  "timeout",
  "close-timeout",
  "keepalive-timeout",
  "retries",
  "endpoint-shuffle",
] as const;

export type ContextSetting = (typeof contextSettings)[number];

/** Only `lockd connect` sets `inviter`: the URL by which the cluster knows the inviting server. */
export type Context = Readonly<Partial<Record<ContextSetting | "inviter", string>>>;

export interface ContextFile {
  readonly current: string | undefined;
  readonly contexts: ReadonlyMap<string, Context>;
  /** The file's JSON, so that fields unknown to this version are written back. */
  readonly json?: Readonly<Record<string, unknown>>;
}

function contextFilePath(env: NodeJS.ProcessEnv): string {
  return path.join(configDirectory(env), "contexts.json");
}

/** Empty when there is no file. @throws UsageError when it is unreadable or malformed */
export function readContexts(env: NodeJS.ProcessEnv): ContextFile {
  const none = { current: undefined, contexts: new Map() };
  if (knownConfigDirectory(env) === undefined) return none;
  const file = contextFilePath(env);
  let bytes: Uint8Array;
  try {
    bytes = readSmallFile(file);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return none;
    // `HOME` is another user's, as after `su -m`. A command that names its store or server must
    // still work.
    if (isClosed(path.dirname(path.dirname(file)))) return none;
    const ownHome =
      "; if they are another user's, set HOME to your own, whose store has other locks";
    const advice = code === "EACCES" ? ownHome : "";
    throw new UsageError(`the contexts in ${file} cannot be read: ${message}${advice}`, error);
  }
  const text = readText(bytes, file);
  try {
    return parseContexts(JSON.parse(text));
  } catch (error) {
    // JSON's parser quotes the text around a fault, which may be part of a password.
    const reason = reasonOf(error).replace(/, \.*".* is not valid JSON$/, "");
    throw new UsageError(`${file} holds no contexts: ${reason}`);
  }
}

/**
 * The contexts that `--island` may name. Those of `lockd connect` do not count: the cluster may
 * have given the name to another island since, and two clients could then both hold one key
 * "there".
 */
export function islandContexts(env: NodeJS.ProcessEnv): ReadonlyMap<string, Context> {
  return new Map([...readContexts(env).contexts].filter(([, one]) => one.inviter === undefined));
}

function parseContexts(value: unknown): ContextFile {
  const json = asObject(value, "the file");
  const { current, contexts } = json;
  const parsed = new Map<string, Context>();
  for (const [name, entry] of Object.entries(asObject(contexts ?? {}, "contexts"))) {
    const settings: Partial<Record<keyof Context, string>> = {};
    const provided = asObject(entry, `context "${name}"`);
    for (const setting of [...contextSettings, "inviter"] as const) {
      // Written by hand, a value may be a number, a boolean or a list.
      const text = String(provided[setting] ?? "");
      if (text !== "") settings[setting] = text;
    }
    parsed.set(name, settings);
  }
  return { current: typeof current === "string" ? current : undefined, contexts: parsed, json };
}

function asObject(value: unknown, what: string): Record<string, unknown> {
  if (isJsonObject(value)) return value;
  throw new Error(`${what} must be an object`);
}

/**
 * Reads, changes and rewrites the file under a lock, so that concurrent changes are not lost. The
 * file is readable by its owner only. A dry run only returns the changed contents.
 * @throws file_busy, UsageError, errors of `change`
 */
export async function changeContexts(
  env: NodeJS.ProcessEnv,
  change: (before: ContextFile) => ContextFile,
  { dryRun = false } = {},
): Promise<ContextFile> {
  if (dryRun) return change(readContexts(env));
  const file = contextFilePath(env);
  const { withFileLock } = await import("../../platform/files/file-lock.ts");
  const { replaceFile } = await import("../../platform/files/replace-file.ts");
  const { makeDurableDirectory } = await import("../../platform/files/make-directory.ts");
  try {
    await makeDurableDirectory(path.dirname(file), 0o700);
    return await withFileLock(path.dirname(file), async () => {
      const before = readContexts(env);
      const next = change(before);
      if (next.contexts.size > contextsMax) {
        throw new UsageError(`${contextsMax} contexts are enough; remove one first`);
      }
      await replaceFile(file, textOf(next, before), { mode: 0o600 });
      return next;
    });
  } catch (error) {
    if (error instanceof LockdError || !(error instanceof Error)) throw error;
    throw new UsageError(`the contexts in ${file} cannot be changed: ${error.message}`, error);
  }
}

/** A context that did not change is written as it was read. */
function textOf({ current, contexts }: ContextFile, before: ContextFile): string {
  const written = asObject(before.json?.contexts ?? {}, "contexts");
  const sorted = [...contexts]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, now]) => [name, now === before.contexts.get(name) ? written[name] : now]);
  const document = { ...before.json, current, contexts: Object.fromEntries(sorted) };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}

/** @throws UsageError for an unknown name, suggesting the closest one */
export function knownContext({ contexts }: ContextFile, name: string): Context {
  const context = contexts.get(name);
  if (context !== undefined) return context;
  const near = nearest(name, [...contexts.keys()]);
  let hint = near === undefined ? "see lockd context list" : `did you mean "${near}"?`;
  if (contexts.size === 0) hint = "none are there yet: lockd context add NAME --server URL";
  throw new UsageError(`there is no context "${name}"; ${hint}`);
}

/** Letters, digits and `. _ -`, so that no shell needs quotes. @throws UsageError */
export function contextName(text: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/.test(text)) return text;
  const shape = "1 to 64 letters, digits and . _ -, starting with a letter or digit";
  throw new UsageError(`"${text}" is not a context name: ${shape}`);
}

export interface ActiveContext {
  readonly name: string;
  readonly settings: Context;
  /** `--context`, `LOCKD_CONTEXT` or `current context`. */
  readonly source: string;
  /** Named with `--context`, in which case it overrides the environment. */
  readonly typed: boolean;
}

/**
 * The context named by `--context`, else by `LOCKD_CONTEXT`, else by `lockd context use`.
 * @throws UsageError when it does not exist
 */
export function activeContext(
  flag: string | undefined,
  env: NodeJS.ProcessEnv,
): ActiveContext | undefined {
  const file = readContexts(env);
  const choices = [
    [flag?.trim(), "--context"],
    [env.LOCKD_CONTEXT?.trim(), "LOCKD_CONTEXT"],
    [file.current, "current context"],
  ] as const;
  const [name, source] =
    choices.find(([provided]) => provided !== undefined && provided !== "") ?? [];
  if (name === undefined || source === undefined) return undefined;
  return { name, source, typed: source === "--context", settings: knownContext(file, name) };
}

/**
 * Applies the context's namespace by setting `LOCKD_CLIENT_NAMESPACE`, which all commands read. An
 * unknown context is reported on connecting, so commands that never connect still work.
 */
export function useContextNamespace(words: readonly string[], env: NodeJS.ProcessEnv): void {
  let context: ActiveContext | undefined;
  try {
    context = activeContext(lastValue(words, ["--context"]), env);
  } catch {
    return;
  }
  const namespace = context?.settings.namespace;
  if (context === undefined || namespace === undefined) return;
  if (context.typed) {
    env.LOCKD_CLIENT_NAMESPACE = namespace;
    // Exported by an earlier dequeue; it would override the context.
    delete env.LOCKD_QUEUE_NAMESPACE;
  } else if ((env.LOCKD_CLIENT_NAMESPACE ?? "") === "") env.LOCKD_CLIENT_NAMESPACE = namespace;
}
