/**
 * The arguments of `spawn` with which a command inherits what our caller set up. Node.js can
 * neither start it with ignored signals or a lower limit of open files, nor pass bytes that are not
 * UTF-8. Where any of that is needed, a shell sets it up and then replaces itself with the command.
 */
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  openSync,
  readSync,
  statSync,
} from "node:fs";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { shellWord } from "../../platform/text.ts";
import type { InheritedState } from "./inherited.ts";
import {
  formatBytes,
  hiddenVariable,
  lostBytes,
  shownBytes,
  variablesWithBytes,
} from "./raw-bytes.ts";

export interface SpawnArguments {
  readonly file: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

interface StartState extends Omit<InheritedState, "descriptors"> {
  /** A descriptor from which the shell must read a line before it starts the command. */
  readonly gate?: number | undefined;
}

/** The one shell that passes on variables whose names are no identifiers, such as `db.url`. */
const bashFile = "/bin/bash";
const identifier = /^[A-Za-z_]\w*$/;

/** @throws command_not_started, command_not_executable */
export function spawnArgumentsOf(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  { ignored, openFilesMax, gate }: StartState,
  hasBash = (): boolean => existsSync(bashFile),
): SpawnArguments {
  const [file = "", ...args] = command;
  const withBytes = variablesWithBytes(env);
  refuseLost(command, withBytes);
  refuseMissing(file, env.PATH);
  const steps = [
    ...(ignored.length > 0 ? [`trap '' ${ignored.join(" ")}`] : []),
    ...(openFilesMax === undefined ? [] : [`ulimit -Sn ${openFilesMax}`]),
    ...(gate === undefined ? [] : [`read -r lockd_gate <&${gate} || exit; exec ${gate}<&-`]),
    // In a variable, because every user of the machine can read a command line.
    ...(withBytes.size > 0 ? ['eval "export $(printf %b "$LOCKD_BYTES")"; unset LOCKD_BYTES'] : []),
  ];
  const isText = command.every((word) => word.isWellFormed());
  if (steps.length === 0 && isText) return { file, args, env };
  const oddNames = Object.keys(env).filter((name) => !identifier.test(name));
  const isBash = oddNames.length > 0 && hasBash();
  const assignments = isBash ? [] : oddNames.map((name) => `${name}=${env[name]}`);
  // `env` would take a program with "=" in its name for one more variable.
  const last = file.includes("=") ? ["nice", "-n", "0", ...command] : command;
  const words = assignments.length > 0 ? ["/usr/bin/env", "--", ...assignments, ...last] : command;
  steps.push(isText ? 'exec "$@"' : `eval "exec $(printf '%b ' "$@")"`);
  const script = ["-c", steps.join("\n"), "lockd", ...(isText ? words : words.map(escaped))];
  const bytes = [...withBytes.values()].map(escaped).join(" ");
  return {
    file: isBash ? bashFile : "/bin/sh",
    // With these flags bash runs no start-up file and defines no function of the environment.
    args: isBash ? ["--norc", "-p", ...script] : script,
    env: bytes === "" ? env : { ...env, LOCKD_BYTES: bytes },
  };
}

/** Text from which `printf %b` makes one quoted word of the shell. */
function escaped(word: string): string {
  return formatBytes(shellWord(word).replaceAll("\\", "\\\\"), (byte) => `\\0${byte.toString(8)}`);
}

function refuseLost(command: readonly string[], variables: ReadonlyMap<string, string>): void {
  const word = command.find((one) => one.includes(lostBytes));
  const [name = hiddenVariable()] =
    [...variables].find(([one, text]) => text.includes(lostBytes) || !identifier.test(one)) ?? [];
  if (word === undefined && name === undefined) return;
  const what = word === undefined ? `the variable ${name}` : `the argument "${shownBytes(word)}"`;
  throw failure("command_not_executable", `${what} is not UTF-8 and cannot be passed on unchanged`);
}

/** Bytes of a script in which the system looks for its interpreter. */
const firstLineMax = 256;

/**
 * Searches for the program as the system will. If the shell failed to start it, that would look
 * like an exit code of the command, and a worker would count it against every message.
 */
function refuseMissing(file: string, path = "/usr/local/bin:/usr/bin:/bin"): void {
  const candidates = file.includes("/")
    ? [file]
    : path.split(":").map((it) => `${it || "."}/${file}`);
  let refusal = failure("command_not_started", `${shownBytes(file)}: not found`);
  for (const candidate of file === "" ? [] : candidates.map(pathBytes)) {
    try {
      const stats = statSync(candidate, { throwIfNoEntry: false });
      if (stats === undefined || (stats.isDirectory() && candidates.length > 1)) continue;
      if (!stats.isFile()) throw new Error("not a regular file");
      accessSync(candidate, constants.X_OK);
      const interpreter = orUndefined(() => interpreterOf(candidate));
      if (interpreter === undefined || existsSync(Buffer.from(interpreter, "latin1"))) return;
      const hint = interpreter.endsWith("\r") ? " (the script has Windows line ends)" : "";
      const text = `its interpreter ${shownBytes(interpreter.trim())} is not found${hint}`;
      refusal = failure("command_not_started", `${shownBytes(file)}: ${text}`);
    } catch (error) {
      // A directory of the PATH that cannot be searched is skipped.
      if (candidates.length === 1 || existsSync(candidate)) refusal = startError(file, error);
    }
  }
  // A PATH that is not UTF-8 can only be searched by the shell.
  if (file.includes("/") || !path.includes("\ufffd")) throw refusal;
}

function pathBytes(name: string): Buffer {
  const parts = name.split(/([\udc80-\udcff])/u);
  return Buffer.concat(parts.map((part, at) => Buffer.from(part, at % 2 ? "latin1" : "utf8")));
}

function interpreterOf(script: Buffer): string | undefined {
  const fd = openSync(script, "r");
  try {
    const start = Buffer.alloc(firstLineMax);
    return /^#![ \t]*([^ \t\n]+)[ \t\n]/.exec(
      start.toString("latin1", 0, readSync(fd, start)),
    )?.[1];
  } finally {
    closeSync(fd);
  }
}

/** Exit codes as in a shell: 127 when there is no such command, 126 when it cannot be executed. */
export function startError(file: string, cause: unknown): ReturnType<typeof failure> {
  const { code } = cause as NodeJS.ErrnoException;
  if (code === "ENOENT" || code === "ENOTDIR") {
    return failure("command_not_started", `${shownBytes(file)}: not found`, { cause });
  }
  const reason = code === "EACCES" ? "permission denied" : reasonOf(cause);
  return failure("command_not_executable", `${shownBytes(file)}: ${reason}`, { cause });
}
