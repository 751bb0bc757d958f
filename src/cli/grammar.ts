/**
 * Adapts oclif's parser. Scripts are written for getopt and Go's pflag, which accept more than
 * oclif does, so a command line is first rewritten into a form that oclif knows. Its parse errors
 * are then reworded.
 */

import type { Interfaces } from "@oclif/core";
import { LockdError } from "../api/errors.ts";
import { nearest } from "../api/nearest.ts";
import { UsageError } from "../api/usage-error.ts";
import { shownWords } from "../platform/text.ts";
import { parseSwitch } from "../platform/values.ts";
import { ownWords } from "./output/eval-output.ts";

export interface Grammar {
  readonly flags: Interfaces.FlagInput;
  readonly args: Interfaces.ArgInput;
  /** The flags are a server's settings, where an empty value turns something off. */
  readonly hasSettings?: boolean;
}

/** An argument has no name; a switch has a boolean value; other flags have text. */
interface Token {
  readonly name?: string;
  readonly value: string | boolean;
  /** The repeatable flag that an argument follows. */
  readonly follows?: string | undefined;
}

/**
 * Flags that must not be empty, because a default would select another key, target or file.
 * Commands check their other flags themselves.
 */
const neverEmpty = /^(key|queue|server|server-name|endpoint|store|context|island|config|file)$/;

/** As `neverEmpty`, but also among a server's settings. */
const neverEmptySetting = /^(namespace|default-namespace|bootstrap)$/;

/** Arguments that hold data, and so may be empty. */
const mayBeEmpty = /^(payload|mutation)$/;

/**
 * Flags that may appear only once. For all others the last value wins, so that a command line can
 * override an alias.
 */
const onlyOnce: ReadonlySet<string> = new Set(["key", "queue", "data", "file"]);

/** Their values are free text, which may look like a flag: `--reason "-bash: not found"`. */
const freeText: ReadonlySet<string> = new Set(["data", "reason"]);

/**
 * Normalizes a command line: arguments first, then each flag as `--name` or `--name=value`, then
 * `--` and the rest unchanged. Unknown flags are left for the parser to refuse.
 * @throws UsageError
 */
export function normalizeArgv(words: readonly string[], grammar: Grammar): string[] {
  const own = ownWords(words);
  const tokens = withLists(tokensOf(own, grammar.flags), grammar);
  const provided = tokens
    .filter(({ name }) => name === undefined)
    .map(({ value }) => String(value));
  // With `enqueue -q jobs ""` the first argument is the payload.
  const isFlagged = (name: string) => name === "queue" && tokens.some((one) => one.name === name);
  const all = [...provided, ...words.slice(own.length + 1)];
  for (const [at, name] of Object.keys(grammar.args).entries()) {
    if (all[at]?.trim() !== "" || mayBeEmpty.test(name) || isFlagged(name)) continue;
    throw isEmpty(`the ${name}`);
  }
  const flags = tokens.flatMap(({ name, value }, at) => {
    if (name === undefined) return [];
    const flag = grammar.flags[name];
    const isLast = !tokens.slice(at + 1).some((later) => later.name === name);
    if (typeof value === "boolean") {
      if (!isLast) return [];
      if (value) return `--${name}`;
      return flag?.type === "boolean" && flag.allowNo ? `--no-${name}` : [];
    }
    if (!isLast && !onlyOnce.has(name) && !isRepeatable(flag)) return [];
    const needsValue =
      neverEmptySetting.test(name) || (neverEmpty.test(name) && !grammar.hasSettings);
    if (value.trim() === "" && needsValue) {
      throw isEmpty(name === "key" || name === "queue" ? `the ${name}` : `--${name}`);
    }
    return `--${name}=${value}`;
  });
  return [...provided, ...flags, ...words.slice(own.length)];
}

function isEmpty(what: string): UsageError {
  return new UsageError(`${what} is empty; is a variable not set?`);
}

function isRepeatable(flag: Interfaces.FlagInput[string] | undefined): boolean {
  return flag?.type === "option" && flag.multiple === true;
}

/**
 * Assigns the words after a repeatable flag to that flag, unless the command needs them as
 * arguments.
 */
function withLists(tokens: readonly Token[], { args }: Grammar): Token[] {
  const [first, arg] = Object.entries(args)[0] ?? [];
  const isProvided = tokens.some((one) => (one.name ? one.name === first : !one.follows));
  const isNeeded = arg?.required === true || first === "key" || first === "queue";
  const isArgument = (word: string, follows: string): boolean => {
    if (follows.startsWith("attr")) return !word.includes("=");
    if (first === "txn") return !isProvided && /^[0-9a-v]{20}$/.test(word);
    return !isProvided && (isNeeded || arg?.options?.includes(word) === true);
  };
  return tokens.map(({ follows, ...token }) =>
    follows === undefined || isArgument(String(token.value), follows)
      ? token
      : { name: follows, value: token.value },
  );
}

function tokensOf(words: readonly string[], flags: Grammar["flags"]): Token[] {
  const tokens: Token[] = [];
  const left = [...words];
  let follows: string | undefined;
  for (let word = left.shift(); word !== undefined; word = left.shift()) {
    const found = flagIn(word, flags);
    if (found === undefined) {
      // Accept `--output json` for `--json`, even in commands that have no `--output` flag.
      const isApart = /^(--output|-o)$/.test(word) && left[0] === "json";
      if (isApart) left.shift();
      if (isApart || /^(--output=|-o=?)json$/.test(word)) {
        tokens.push({ name: "json", value: true });
      } else tokens.push({ value: word, follows: /^-\D/.test(word) ? undefined : follows });
      continue;
    }
    const { name, flag, attached, isNegated } = found;
    if (flag.type === "boolean") {
      const isCluster = attached !== undefined && !word.startsWith("--") && word[2] !== "=";
      if (isCluster) left.unshift(`-${attached}`);
      const isOn = attached === undefined || isCluster || parseSwitch(attached, `--${name}`);
      tokens.push({ name, value: isOn !== isNegated });
      continue;
    }
    const value = attached ?? valueIn(left, name, flags);
    tokens.push({ name, value });
    follows = flag.multiple === true && !flag.multipleNonGreedy ? name : undefined;
  }
  return tokens;
}

/**
 * Takes the next word as a flag's value. If that word is a flag itself, an unquoted shell variable
 * was probably empty.
 */
function valueIn(left: string[], name: string, flags: Grammar["flags"]): string {
  const word = left.shift();
  const next = word === undefined ? undefined : flagIn(word, flags);
  const isText = next === undefined || (freeText.has(name) && next.attached !== undefined);
  if (word !== undefined && isText) return word;
  const flag = flags[name];
  const options = flag?.type === "option" ? flag.options : undefined;
  throw new UsageError(`--${name} expects ${options ? `one of ${options.join(", ")}` : "a value"}`);
}

/** The flag that a word names, and the value attached to it: `--ttl=1m`, `-k=a`, `-ka`. */
function flagIn(word: string, flags: Grammar["flags"]) {
  const [, long, value] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
  const [, char, rest] = /^-([^-])(.+)?$/s.exec(word) ?? [];
  const named = (spelled: string | undefined) =>
    Object.entries(flags).find(
      ([name, flag]) => name === spelled || flag.aliases?.includes(spelled ?? "") === true,
    );
  const plain = char ? Object.entries(flags).find(([, flag]) => flag.char === char) : named(long);
  const [name, flag] = plain ?? named(long?.match(/^no-(.+)/)?.[1]) ?? [];
  if (name === undefined || flag === undefined) return undefined;
  if (plain === undefined && flag.type !== "boolean") return undefined;
  return { name, flag, attached: value ?? rest?.replace(/^=/, ""), isNegated: plain === undefined };
}

interface OclifParseError extends Error {
  readonly parse?: { readonly input?: { readonly flags?: Readonly<Record<string, unknown>> } };
  readonly flags?: readonly string[];
  /** The required arguments that are missing. */
  readonly args?: readonly { readonly name?: string; readonly description?: string }[];
  readonly oclif?: { readonly exit?: number };
}

/** Converts oclif's parse errors to usage errors, suggesting the closest flag for a typo. */
export function parseFailure(error: unknown, command: string): unknown {
  if (error instanceof UsageError) return unwrapped(error);
  if (error instanceof LockdError || !(error instanceof Error)) return error;
  const failed = error as OclifParseError;
  if (failed.parse === undefined && failed.oclif?.exit !== 2) return error;
  const first =
    missingArguments(failed) ??
    failed.message
      // A stray word may have several lines, as a key has.
      .replace(
        /(?<=^(?:Unexpected argument|Nonexistent flag)s?: ).*?(?=\nSee more help|$)/s,
        shownWords,
      )
      .split("\n")
      .map((line) => line.trim())
      .filter(
        (line) => line !== "" && !/^(See more help|The following errors? occurred)/.test(line),
      )
      .map(rephrase)
      .join("; ");
  const unknown = failed.flags?.[0];
  const known = Object.keys(failed.parse?.input?.flags ?? {}).map((name) => `--${name}`);
  const near = unknown === undefined ? undefined : flagFor(unknown, known);
  const hint = near === undefined ? "" : `; did you mean ${near}?`;
  return new UsageError(
    `${first}${hint} (see lockd ${command.replaceAll(":", " ")} --help)`,
    error,
  );
}

/** Extracts the message of a flag's parser from the two lines that oclif wraps it in. */
function unwrapped(error: UsageError): UsageError {
  const [, own] = /^Parsing --\S+ *\n\s*(.*?)\n*(See more help.*)?$/s.exec(error.message) ?? [];
  return own === undefined ? error : new UsageError(own, error);
}

/** oclif lists missing arguments as a table, which reads badly on one line. */
function missingArguments({ message, args = [] }: OclifParseError): string | undefined {
  if (!message.startsWith("Missing ") || args.length === 0) return undefined;
  return args
    .map(({ name = "", description = "" }) => `${name.toUpperCase()} is missing: ${description}`)
    .join("; ");
}

/** Rephrases oclif's messages in lockd's style. */
function rephrase(line: string): string {
  return line
    .replace(/^Missing required flag (\S+)$/, "--$1 is required")
    .replace(/^Nonexistent flag: /, "unknown flag ")
    .replace(/^Nonexistent flags: /, "unknown flags ")
    .replace(
      /^(--[\w-]+)=\S* cannot also be provided when using (--[\w-]+)$/,
      "$1 and $2 cannot be combined",
    );
}

/** What flock(1) calls lockd's flags. */
const flockFlags: ReadonlyMap<string, string> = new Map([
  ["-w", "--wait"],
  ["--nb", "--no-wait"],
  ["--nonblock", "--no-wait"],
  ["--nonblocking", "--no-wait"],
]);

/** Suggests one of a command's flags for an unknown one: by synonym, else by closest spelling. */
function flagFor(typed: string, known: readonly string[]): string | undefined {
  return nearest(flockFlags.get(typed) ?? typed, known);
}
