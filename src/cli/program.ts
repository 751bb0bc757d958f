/** The index of commands, available before any of them is loaded. */
import { readFileSync } from "node:fs";
import path from "node:path";
import type { BaseCommand, CommandContext } from "./base-command.ts";

/** The parts of a flag needed to find the command name on a command line. */
export interface FlagShape {
  readonly name: string;
  readonly char?: string | undefined;
  /** Takes the next word as its value. */
  readonly takesValue: boolean;
}

/** The part of the manifest that every start needs, about 2 % of its size. */
export interface ProgramOutline {
  readonly version: string;
  /** The id of a command, such as `verify:store`, by each of its names. */
  readonly ids: Readonly<Record<string, string>>;
  /** Ids of the commands that help does not list. */
  readonly hidden: readonly string[];
  /** Flags allowed before the command name: the global ones and those of `serve`. */
  readonly leadingFlags: readonly FlagShape[];
}

export interface Program extends ProgramOutline {
  readonly root: string;
}

/** oclif's manifest, which describes all commands without loading them. */
export interface Manifest {
  readonly version: string;
  readonly commands: Readonly<Record<string, CommandOutline>>;
}

/** Generated from the manifest by the build; relative to the program root. */
export const outlineFile = path.join("dist", "outline.json");

export function readProgram(root: string): Program {
  return { root, ...(builtOutline(root) ?? outlineOf(readManifest(root))) };
}

export function readManifest(root: string): Manifest {
  return JSON.parse(readFileSync(path.join(root, "oclif.manifest.json"), "utf8")) as Manifest;
}

function builtOutline(root: string): ProgramOutline | undefined {
  try {
    return JSON.parse(readFileSync(path.join(root, outlineFile), "utf8")) as ProgramOutline;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

export function outlineOf({ version, commands }: Manifest): ProgramOutline {
  const hidden = Object.values(commands).filter((command) => command.hidden);
  return {
    version,
    ids: idsByName(commands),
    hidden: hidden.map(({ id }) => id),
    leadingFlags: Object.values(commands.serve?.flags ?? {}).map(({ name, char, type }) => ({
      name,
      char,
      takesValue: type === "option",
    })),
  };
}

/** Maps every command name and alias to the command's id. */
export function idsByName(commands: Manifest["commands"]): ProgramOutline["ids"] {
  const names = Object.values(commands).flatMap(({ id, aliases = [], hiddenAliases = [] }) =>
    [id, ...aliases, ...hiddenAliases].map((name) => [name, id]),
  );
  return Object.fromEntries(names);
}

/** `verify store x` names the command `verify:store`. */
export function longestCommand(
  words: readonly string[],
  ids: Readonly<Record<string, string>>,
): { readonly id: string; readonly length: number } | undefined {
  const plain = words.findIndex((word) => word.startsWith("-"));
  const most = Math.min(3, plain === -1 ? words.length : plain);
  for (let length = most; length > 0; length -= 1) {
    const name = words.slice(0, length).join(":");
    const id = Object.hasOwn(ids, name) ? ids[name] : undefined;
    if (id !== undefined) return { id, length };
  }
  return undefined;
}

/** `q:dlq` is short for the topic `queue:dlq`; any other name is returned as it is. */
export function fullTopic(typed: string, ids: Readonly<Record<string, string>>): string {
  for (const [name, id] of Object.entries(ids)) {
    const rest = name.slice(typed.length);
    if (name.startsWith(`${typed}:`) && id.endsWith(rest)) return id.slice(0, -rest.length);
  }
  return typed;
}

type CommandClass = Pick<typeof BaseCommand, "baseFlags" | "flags"> &
  (new (
    argv: readonly string[],
    context: CommandContext,
  ) => BaseCommand);

/** Loads one command; the bundler includes every file that the import pattern can match. */
export async function loadCommand(id: string): Promise<CommandClass> {
  const { default: Command } = await import(`../commands/${id.replaceAll(":", "/")}.ts`);
  return Command as CommandClass;
}

export interface FlagOutline {
  readonly name: string;
  readonly char?: string;
  readonly type: "option" | "boolean";
  readonly description?: string;
  readonly options?: readonly string[];
  readonly multiple?: boolean;
  readonly allowNo?: boolean;
  readonly hidden?: boolean;
}

export interface CommandOutline {
  readonly id: string;
  readonly summary?: string;
  readonly hidden?: boolean;
  readonly strict?: boolean;
  readonly aliases?: readonly string[];
  readonly hiddenAliases?: readonly string[];
  readonly flags: Readonly<Record<string, FlagOutline>>;
  readonly args?: Readonly<Record<string, { readonly options?: readonly string[] }>>;
}

export interface Outline {
  readonly commands: Readonly<Record<string, CommandOutline>>;
  /** Description of each topic, by its words joined with colons. */
  readonly topics: Readonly<Record<string, { readonly description?: string }>>;
}
