/** Processes under measurement: started, asked for their CPU time, and ended by their own id. */
import { type ChildProcess, type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";

export interface Measured {
  readonly url: string;
  readonly pid: number;
  /** User and system time of all its threads and child processes so far, in microseconds. */
  cpuMicros(): number;
  /** Resident memory in MiB. */
  rssMegabytes(): number;
  stop(): Promise<void>;
}

/** Clock ticks a second of /proc. */
const ticksPerSecond = 100;

/** CPU time of a process in microseconds: of its own threads, and of children that have ended. */
export function cpuMicrosOf(pid: number): { readonly own: number; readonly children: number } {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const micros = (at: number): number =>
    ((Number(fields[at]) + Number(fields[at + 1])) / ticksPerSecond) * 1e6;
  return { own: micros(11), children: micros(13) };
}

/** With that of its child processes, running or ended. */
function cpuOfAll(pid: number): number {
  const { own, children } = cpuMicrosOf(pid);
  const running = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [];
  try {
    return running.reduce((sum, child) => sum + cpuMicrosOf(Number(child)).own, own + children);
  } catch {
    // A child has just ended, and now counts among the children.
    return cpuOfAll(pid);
  }
}

/** A server that somebody else has started. */
export function measuredAt(pid: number, url: string): Omit<Measured, "stop"> {
  return {
    url,
    pid,
    cpuMicros: () => cpuOfAll(pid),
    rssMegabytes: () => {
      const status = readFileSync(`/proc/${pid}/status`, "utf8");
      return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) / 1024;
    },
  };
}

const scratchDirectories: string[] = [];

function removeScratchDirectories(): void {
  for (const directory of scratchDirectories) {
    // A server that is ending removes files too, which makes rmSync stop short without an error.
    while (existsSync(directory))
      rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** A directory that is removed when this process ends, also by a failure. */
export function scratchDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-bench-"));
  if (scratchDirectories.push(directory) === 1) process.once("exit", removeScratchDirectories);
  return directory;
}

/** Ends the child when this process ends, before directories are removed. */
export function owned<Child extends ChildProcess>(
  child: Child,
  signal: NodeJS.Signals = "SIGKILL",
): Child {
  const end = (): void => void child.kill(signal);
  process.prependOnceListener("exit", end);
  child.once("exit", () => process.off("exit", end));
  return child;
}

/** Servers and directories go with the exit event, which a signal alone does not raise. */
export function exitOnSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
  process.setMaxListeners(0);
}

export function measured(child: ChildProcess, url: string): Measured {
  return {
    ...measuredAt(child.pid ?? 0, url),
    stop: async () => {
      if (child.exitCode !== null || child.signalCode !== null) return;
      child.kill("SIGTERM");
      const killing = setTimeout(() => child.kill("SIGKILL"), 5_000);
      await once(child, "exit");
      clearTimeout(killing);
    },
  };
}

/** What a program has printed when it ends. @throws unless it succeeds */
export async function outputOf(child: ChildProcessByStdio<null, Readable, null>): Promise<string> {
  const [printed, [code, signal]] = await Promise.all([
    text(child.stdout),
    once(owned(child), "exit"),
  ]);
  if (code !== 0) throw new Error(`${child.spawnargs.join(" ")} ended with ${code ?? signal}`);
  return printed;
}

/** Starts a Node program that prints the URL it listens on as its first line. */
export async function startProgram(file: string, args: readonly string[]): Promise<Measured> {
  const child = spawn(process.execPath, ["--no-warnings", file, ...args], {
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, NODE_ENV: "production" },
  });
  const [first] = (await once(owned(child).stdout, "data")) as [Buffer];
  return measured(child, first.toString().trim().split("\n")[0] ?? "");
}

export const lockdProgram = path.join(import.meta.dirname, "../../bin/lockd.js");

/** The built product as an operator starts it, without the settings and bundles of this user. */
export async function startLockd(
  storeUrl: string,
  flags: readonly string[] = [],
  env: NodeJS.ProcessEnv = {},
  program = lockdProgram,
): Promise<Measured> {
  const defaults = ["--listen=127.0.0.1:0", "--drain-grace=0s"].filter((one) =>
    flags.every((flag) => flag.split("=")[0] !== one.split("=")[0]),
  );
  const words = ["serve", "--store", storeUrl, ...defaults];
  const child = spawn(program, [...words, ...flags], {
    stdio: ["ignore", "ignore", "pipe"],
    env: { ...process.env, NODE_ENV: "production", LOCKD_CONFIG_DIR: import.meta.dirname, ...env },
  });
  let received = "";
  const url = await new Promise<string>((resolve, reject) => {
    owned(child).stderr.on("data", (chunk: Buffer) => {
      received += chunk.toString();
      const address = /"address":"(https?:[^"]+)"/.exec(received)?.[1];
      if (address !== undefined) resolve(address);
    });
    child.once("exit", () => reject(new Error(`lockd did not start: ${received}`)));
  });
  return measured(child, url);
}

/** For each server: the most memory in MiB while `run` runs, above what it had before. */
export async function memoryGrowth(
  servers: readonly Measured[],
  run: () => Promise<unknown>,
): Promise<number[]> {
  const before = servers.map((server) => server.rssMegabytes());
  let highest = before;
  const looking = setInterval(() => {
    highest = servers.map((server, at) => Math.max(highest[at] ?? 0, server.rssMegabytes()));
  }, 20);
  await run().finally(() => clearInterval(looking));
  return highest.map((most, at) => most - (before[at] ?? 0));
}
