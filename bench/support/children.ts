/** Processes under measurement: started, asked for their CPU time, and ended by their own id. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import path from "node:path";

export interface Measured {
  readonly url: string;
  readonly pid: number;
  /** User and system time of all its threads so far, in microseconds. */
  cpuMicros(): number;
  /** Resident memory in MiB. */
  rssMegabytes(): number;
  stop(): Promise<void>;
}

/** Clock ticks a second of /proc. */
const ticksPerSecond = 100;

/** A server that somebody else has started. */
export function measuredAt(pid: number, url: string): Omit<Measured, "stop"> {
  return {
    url,
    pid,
    cpuMicros: () => {
      const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
      const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      return ((Number(fields[11]) + Number(fields[12])) / ticksPerSecond) * 1e6;
    },
    rssMegabytes: () => {
      const status = readFileSync(`/proc/${pid}/status`, "utf8");
      return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) / 1024;
    },
  };
}

function measured(child: ChildProcess, url: string): Measured {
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

/** Starts a Node program that prints the URL it listens on as its first line. */
export async function startProgram(file: string, args: readonly string[]): Promise<Measured> {
  const child = spawn(process.execPath, ["--no-warnings", file, ...args], {
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, NODE_ENV: "production" },
  });
  const [first] = (await once(child.stdout, "data")) as [Buffer];
  return measured(child, first.toString().trim().split("\n")[0] ?? "");
}

export const lockdProgram = path.join(import.meta.dirname, "../../bin/lockd.js");

/** The built product as an operator starts it, without the settings and bundles of this user. */
export async function startLockd(
  storeUrl: string,
  flags: readonly string[] = [],
): Promise<Measured> {
  const defaults = ["--listen=127.0.0.1:0", "--drain-grace=0s"].filter((one) =>
    flags.every((flag) => flag.split("=")[0] !== one.split("=")[0]),
  );
  const words = ["serve", "--store", storeUrl, ...defaults];
  const child = spawn(lockdProgram, [...words, ...flags], {
    stdio: ["ignore", "ignore", "pipe"],
    env: { ...process.env, NODE_ENV: "production", LOCKD_CONFIG_DIR: import.meta.dirname },
  });
  let heard = "";
  const url = await new Promise<string>((resolve, reject) => {
    child.stderr.on("data", (chunk: Buffer) => {
      heard += chunk.toString();
      const address = /"address":"(https?:[^"]+)"/.exec(heard)?.[1];
      if (address !== undefined) resolve(address);
    });
    child.once("exit", () => reject(new Error(`lockd did not start: ${heard}`)));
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

/** For servers that are no Node program. */
export function startOther(file: string, args: readonly string[], url: string): Measured {
  const child = spawn(file, args, { stdio: "ignore" });
  return measured(child, url);
}
