/** Decides what to complete at the cursor; a pure function of the manifest and the typed words. */
import {
  type CommandOutline,
  type FlagOutline,
  idsByName,
  longestCommand,
  type Outline,
} from "../program.ts";

export interface Candidate {
  readonly word: string;
  readonly about?: string | undefined;
}

/** Kinds of names that must be looked up in a server, a store or the user's configuration. */
export type NameSource =
  | "key"
  | "queue"
  | "namespace"
  | "txn"
  | "attachment"
  | "letter"
  | "message"
  | "context"
  | "island";

export type Completion =
  | { readonly kind: "words"; readonly candidates: readonly Candidate[] }
  | {
      readonly kind: "names";
      readonly source: NameSource;
      /** The part of the name typed so far. */
      readonly prefix: string;
      /** Text before the name in the same word, such as `--key=`. */
      readonly lead: string;
      readonly typed: TypedWords;
    }
  | { readonly kind: "files" };

/** Flags and arguments that are typed already. */
export interface TypedWords {
  readonly command: string;
  readonly flags: ReadonlyMap<string, string>;
  readonly args: readonly string[];
}

const flagSources: Readonly<Record<string, NameSource>> = {
  key: "key",
  also: "key",
  prefix: "key",
  participant: "key",
  queue: "queue",
  namespace: "namespace",
  "txn-id": "txn",
  txn: "txn",
  commit: "txn",
  rollback: "txn",
  name: "attachment",
  context: "context",
  island: "island",
};

const argSources: Readonly<Record<string, NameSource>> = {
  key: "key",
  queue: "queue",
  message: "message",
  txn: "txn",
  name: "context",
  member: "island",
};

const fileFlags = new Set([
  ..."config file jsonl out output directory payload-out payload-dir".split(" "),
  "bundle",
  "server-bundle",
  "trust-dir",
  "tls-cert",
  "tls-key",
  "tls-ca",
  "storage-key-file",
]);
const fileArgs = new Set(["input"]);
const nothing: Completion = { kind: "words", candidates: [] };

/** `words` are those before `current`, without the program name. */
export function completionAt(
  words: readonly string[],
  current: string,
  outline: Outline,
): Completion {
  const globals = Object.values(outline.commands.serve?.flags ?? {});
  const { leading, rest } = splitLeading(words, globals);
  if (rest[0] === "help") return matching(nextWords(rest.slice(1), outline), current);
  const spelled = rest[0] === "client" ? rest.slice(1) : rest;
  const found = longestCommand(spelled, idsByName(outline.commands));
  const command = outline.commands[found?.id ?? ""];
  if (found === undefined || command === undefined) {
    // No complete command yet: offer a flag's value, a global flag or the next command word.
    const { waiting, ...typed } = readTyped(leading, globals);
    if (waiting !== undefined)
      return completeValue(waiting, current, "", { ...typed, command: "" });
    if (current.startsWith("-")) return completeFlag(globals, new Map(), current);
    return matching(nextWords(spelled, outline), current);
  }
  const flags = Object.values(command.flags);
  const typed = readTyped([...leading, ...spelled.slice(found.length)], flags);
  const typedSoFar = { ...typed, command: found.id };
  if (typed.ended) return { kind: "files" };
  if (typed.waiting !== undefined) return completeValue(typed.waiting, current, "", typedSoFar);
  const equals = /^(--[a-z0-9-]+=)(.*)$/s.exec(current);
  if (equals !== null) {
    const [, lead = "", prefix = ""] = equals;
    const flag = flags.find(({ name }) => `--${name}=` === lead);
    return flag === undefined ? nothing : completeValue(flag, prefix, lead, typedSoFar);
  }
  if (current.startsWith("-")) return completeFlag(flags, typed.flags, current);
  return completeArg(command, current, typedSoFar);
}

function matching(candidates: readonly Candidate[], current: string): Completion {
  return { kind: "words", candidates: candidates.filter(({ word }) => word.startsWith(current)) };
}

/**
 * Splits words into flags and arguments. `waiting` is the flag whose value comes next; `ended`
 * means that `--` was typed, so the rest belongs to another program.
 */
function readTyped(words: readonly string[], known: readonly FlagOutline[]) {
  const flags = new Map<string, string>();
  const args: string[] = [];
  let waiting: FlagOutline | undefined;
  let ended = false;
  for (const word of words) {
    if (waiting !== undefined) {
      flags.set(waiting.name, word);
      waiting = undefined;
    } else if (word === "--") {
      ended = true;
      break;
    } else if (/^-./.test(word)) {
      const [name = "", value] = splitFlag(word);
      const flag = known.find((one) => `--${one.name}` === name || `-${one.char}` === name);
      if (flag === undefined) flags.set(name.replace(/^--?(no-)?/, ""), "");
      else if (flag.type === "boolean" || value !== undefined)
        flags.set(flag.name, value ?? "true");
      else waiting = flag;
    } else args.push(word);
  }
  return { flags, args, waiting, ended };
}

function splitFlag(word: string): readonly [string, string | undefined] {
  const at = word.indexOf("=");
  return at === -1 ? [word, undefined] : [word.slice(0, at), word.slice(at + 1)];
}

function splitLeading(words: readonly string[], globals: readonly FlagOutline[]) {
  let at = 0;
  while (at < words.length && /^-./.test(words[at] ?? "") && words[at] !== "--") {
    const isWaiting = readTyped([words[at] ?? ""], globals).waiting !== undefined;
    at += isWaiting ? 2 : 1;
  }
  return { leading: words.slice(0, at), rest: words.slice(at) };
}

/** The words that can follow a partial command such as `queue dlq`. */
function nextWords(words: readonly string[], { commands, topics }: Outline): Candidate[] {
  const beginning = words.map((word) => `${word}:`).join("");
  const found = new Map<string, Candidate>();
  for (const { id, hidden, summary } of Object.values(commands)) {
    if (hidden === true || !id.startsWith(beginning)) continue;
    const [word = "", ...more] = id.slice(beginning.length).split(":");
    const about = more.length === 0 ? summary : topics[beginning + word]?.description;
    if (!found.has(word)) found.set(word, { word, about });
  }
  if (words.length === 0) found.set("help", { word: "help", about: "Explain a command" });
  return [...found.values()].sort((a, b) => (a.word < b.word ? -1 : 1));
}

function completeFlag(
  flags: readonly FlagOutline[],
  typed: ReadonlyMap<string, string>,
  current: string,
): Completion {
  const candidates = flags
    .filter(({ name, hidden, multiple }) => hidden !== true && (multiple || !typed.has(name)))
    .flatMap(({ name, description: about, allowNo }) => {
      const plain = { word: `--${name}`, about };
      return allowNo === true ? [plain, { word: `--no-${name}`, about }] : [plain];
    });
  return matching([...candidates, { word: "--help", about: "explain the command" }], current);
}

function completeValue(
  flag: FlagOutline,
  prefix: string,
  lead: string,
  typed: TypedWords,
): Completion {
  const { options, name, type } = flag;
  const choices = type === "boolean" ? ["true", "false"] : options;
  if (choices !== undefined) {
    const candidates = choices.map((choice) => ({ word: lead + choice }));
    return matching(candidates, lead + prefix);
  }
  const source = flagSources[name];
  if (source !== undefined) return { kind: "names", source, prefix, lead, typed };
  return fileFlags.has(name) ? { kind: "files" } : nothing;
}

function completeArg(command: CommandOutline, current: string, typed: TypedWords): Completion {
  const names = Object.keys(command.args ?? {});
  const last = command.strict === false ? names.length - 1 : Number.POSITIVE_INFINITY;
  const name = names[Math.min(typed.args.length, last)];
  // Any number of dead letter ids may follow the queue name.
  const isLetter = command.id.startsWith("queue:dlq:") && typed.args.length > 0;
  if (isLetter && command.id !== "queue:dlq:ls") {
    return { kind: "names", source: "letter", prefix: current, lead: "", typed };
  }
  if (name === undefined) return nothing;
  const options = command.args?.[name]?.options;
  if (options !== undefined) {
    const candidates = options.map((word) => ({ word }));
    return matching(candidates, current);
  }
  const source = argSources[name];
  const isContext = command.id.startsWith("context:") && command.id !== "context:add";
  if (source === "context" && !isContext) return nothing;
  if (source !== undefined) return { kind: "names", source, prefix: current, lead: "", typed };
  return fileArgs.has(name) ? { kind: "files" } : nothing;
}
