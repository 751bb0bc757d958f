/**
 * Lets this process stand in for a machine: it runs commands one at a time, and skips time. Both
 * replace globals, which is why this simulation has a program of its own.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import path from "node:path";
import type { BaseCommand, CommandContext } from "../../../src/cli/base-command.ts";
import { showProcesses } from "./processes.ts";

export type Variables = Record<string, string>;

export interface Output {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export type RunCommand = (
  id: string,
  words: readonly string[],
  env: Variables,
  parentId: number,
) => Promise<Output>;

type CommandClass = new (words: readonly string[], context: CommandContext) => BaseCommand;

let skippedMs = 0;

/** What the running command has written to its stdout without the stream, such as `(exit 4)`. */
let rawOutput = "";

/** Call this before lockd makes its first clock. */
export function replaceGlobals(): void {
  const { now } = Date;
  const { tmpdir, uptime } = os;
  Date.now = () => now() + skippedMs;
  os.uptime = () => uptime() + skippedMs / 1000;
  fs.writeSync = new Proxy(fs.writeSync, {
    apply(writeSync, self, args: unknown[]): unknown {
      const [descriptor, text] = args;
      if (descriptor !== 1 || typeof text !== "string") return Reflect.apply(writeSync, self, args);
      rawOutput += text;
      return text.length;
    },
  });
  // The real one ignores a `process.env` that was replaced.
  os.tmpdir = () => process.env.TMPDIR ?? tmpdir();
  showProcesses();
  syncBuiltinESMExports();
  // Commands must behave as in a script, also when the simulation runs at a terminal.
  process.stdout.isTTY = false;
  process.stderr.isTTY = false;
}

/** To lockd, this looks as if the machine had slept. */
export function skipTime(seconds: number): void {
  skippedMs += seconds * 1000;
}

export async function commandsOf(checkout: string): Promise<RunCommand> {
  const { commandClass }: { commandClass: (id: string) => Promise<CommandClass> } = await import(
    path.join(checkout, "test/support/command-class.ts")
  );
  const { collectOut }: typeof import("../../../src/cli/output/output.ts") = await import(
    path.join(checkout, "src/cli/output/output.ts")
  );
  return async (id, words, env, parentId) => {
    const Command = await commandClass(id);
    const ownEnv = process.env;
    const { write } = process.stderr;
    let stderr = "";
    rawOutput = "";
    process.env = { ...env };
    process.argv = [process.execPath, "lockd", ...id.split(":"), ...words];
    Object.defineProperty(process, "ppid", {
      value: parentId,
      writable: false,
      configurable: true,
    });
    process.stderr.write = (text): boolean => {
      stderr += text;
      return true;
    };
    try {
      const command = new Command(words, { id, version: "0.0.0", longForm: false });
      // `run` would end this process soon after its command.
      Object.assign(command, { exitWithin() {} });
      const stdout = await collectOut(() => command.execute());
      return { exitCode: Number(process.exitCode ?? 0), stdout: stdout + rawOutput, stderr };
    } finally {
      process.env = ownEnv;
      process.stderr.write = write;
      process.exitCode = undefined;
      // A command leaves its signal handlers to the end of its process.
      for (const name of process.eventNames()) {
        if (String(name).startsWith("SIG")) process.removeAllListeners(name);
      }
      // The next command would take these for itself, and the simulation would go on.
      process.once("SIGINT", () => process.exit(130));
      process.once("SIGTERM", () => process.exit(143));
    }
  };
}
