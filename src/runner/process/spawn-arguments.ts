/**
 * How a command is started so that it gets what our caller gave. Node.js can neither start it with
 * ignored signals or a lower limit, nor pass bytes that are not UTF-8. Where any of that is needed,
 * a shell sets it up and then replaces itself with the command.
 */
import { accessSync, closeSync, constants, existsSync, openSync, readSync, statSync } from "node:fs";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { shellWord } from "../../platform/text.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { hiddenVariable, lostBytes, shownBytes, spellBytes, variablesWithBytes } from "./raw-bytes.ts";
import type { Inherited } from "./inherited.ts";

export interface StartPlan {
  readonly file: string;
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/** The one shell that passes on variables whose names are no identifiers, such as `db.url`. */
const bashFile = "/bin/bash";
const identifier = /^[A-Za-z_]\w*$/;

/** @throws command_not_started, command_not_executable */
export function startPlan(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  { ignored, openFilesMax }: Omit<Inherited, "descriptors">,
  hasBash = (): boolean => existsSync(bashFile),
): StartPlan {
  const [file = "", ...args] = command;
  const withBytes = variablesWithBytes(env);
  refuseLost(command, withBytes);
  refuseMissing(file, env.PATH);
  const steps = [
    ...(ignored.length > 0 ? [`trap '' ${ignored.join(" ")}`] : []),
    ...(openFilesMax === undefined ? [] : [`ulimit -Sn ${openFilesMax}`]),
    // In a variable, because every user of the machine can read a command line.
    ...(withBytes.size > 0 ? ['eval "export $(printf %b "$LOCKD_BYTES")"; unset LOCKD_BYTES'] : []),
  ];
  const isText = command.every((word) => word.isWellFormed());
  if (steps.length === 0 && isText) return { file, args, env };
  const odd = Object.keys(env).filter((name) => !identifier.test(name));
  const isBash = odd.length > 0 && hasBash();
  const carried = isBash ? [] : odd.map((name) => `${name}=${env[name]}`);
  // `env` would take a program with "=" in its name for one more variable.
  const last = file.includes("=") ? ["nice", "-n", "0", ...command] : command;
  const words = carried.length > 0 ? ["/usr/bin/env", "--", ...carried, ...last] : command;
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
  return spellBytes(shellWord(word).replaceAll("\\", "\\\\"), (byte) => `\\0${byte.toString(8)}`);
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
 * Looks for the program as the system will. The shell's own failure to start it could not be told
 * from an exit code of the command, and a worker would fail every message for it.
 */
function refuseMissing(file: string, path = "/usr/local/bin:/usr/bin:/bin"): void {
  const places = file.includes("/") ? [file] : path.split(":").map((it) => `${it || "."}/${file}`);
  let refusal = failure("command_not_started", `${shownBytes(file)}: not found`);
  for (const place of file === "" ? [] : places.map(pathBytes)) {
    try {
      const stats = statSync(place, { throwIfNoEntry: false });
      if (stats === undefined || (stats.isDirectory() && places.length > 1)) continue;
      if (!stats.isFile()) throw new Error("not a regular file");
      accessSync(place, constants.X_OK);
      const interpreter = orUndefined(() => interpreterOf(place));
      if (interpreter === undefined || existsSync(Buffer.from(interpreter, "latin1"))) return;
      const hint = interpreter.endsWith("\r") ? " (the script has Windows line ends)" : "";
      const text = `its interpreter ${shownBytes(interpreter.trim())} is not found${hint}`;
      refusal = failure("command_not_started", `${shownBytes(file)}: ${text}`);
    } catch (error) {
      // A directory of the PATH that cannot be searched has no command for us.
      if (places.length === 1 || existsSync(place)) refusal = notStarted(file, error);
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

/** As shells have it: 127 when there is no such command, 126 when it cannot be executed. */
export function notStarted(file: string, cause: unknown): ReturnType<typeof failure> {
  const { code } = cause as NodeJS.ErrnoException;
  if (code === "ENOENT" || code === "ENOTDIR") {
    return failure("command_not_started", `${shownBytes(file)}: not found`, { cause });
  }
  const reason = code === "EACCES" ? "permission denied" : reasonOf(cause);
  return failure("command_not_executable", `${shownBytes(file)}: ${reason}`, { cause });
}
