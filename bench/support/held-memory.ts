/** The memory of `lockd run KEY -- sleep`, watchdog included, while it holds its key. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { processTable } from "../../src/runner/process/process-table.ts";
import { lockdProgram } from "./children.ts";

/** Megabytes (10^6 bytes) for each run. */
export interface HeldMemory {
  /**
   * Proportional set size: a shared page is divided among its users. Node's program text is such,
   * so the figure falls with every other process of the same Node.js, the measuring one included.
   */
  readonly pssMegabytes: number;
  /** The part of it that no file backs, and that other processes do not change. */
  readonly anonymousMegabytes: number;
}

/** Milliseconds for the watchdogs to finish starting after the commands have. */
const settleMs = 1_500;

/** Holds `runs` keys at once, each by its own `lockd run`: at that server, or else inline. */
export async function heldMemory(runs: number, serverUrl?: string): Promise<HeldMemory> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-held-"));
  const place = serverUrl === undefined ? `--store=disk://${directory}/s` : `--server=${serverUrl}`;
  const start = (key: string, script: string): ChildProcess =>
    spawn(lockdProgram, ["run", `held/${key}`, place, "--", "sh", "-c", script], {
      stdio: ["ignore", "pipe", "inherit"],
      env: { ...process.env, LOCKD_CONFIG_DIR: directory },
    });
  const holders: ChildProcess[] = [];
  try {
    // The first run makes the store and fills the caches.
    await once(start("first", "true"), "exit");
    for (let at = 0; at < runs; at += 1) holders.push(start(`${at}`, "echo $$; exec sleep 120"));
    const commands = await Promise.all(holders.map(commandPid));
    await sleep(settleMs);
    const ids = new Set(holders.map(({ pid }) => pid));
    const rollups = processTable()
      .filter(({ pid, parent }) => ids.has(pid) || (ids.has(parent) && !commands.includes(pid)))
      .map(({ pid }) => readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"));
    return {
      pssMegabytes: megabytes(rollups, "Pss") / runs,
      anonymousMegabytes: megabytes(rollups, "Pss_Anon") / runs,
    };
  } finally {
    await Promise.all(holders.filter((one) => one.kill()).map((one) => once(one, "exit")));
    rmSync(directory, { recursive: true, force: true });
  }
}

/** The command prints its process id, so the key is held by then. */
function commandPid(holder: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    holder.stdout?.once("data", (line: Buffer) => resolve(Number(line.toString())));
    holder.once("exit", (code) => reject(new Error(`lockd run ended with ${code}`)));
  });
}

function megabytes(rollups: readonly string[], field: string): number {
  const line = new RegExp(`^${field}:\\s+(\\d+) kB`, "m");
  return rollups.reduce((sum, text) => sum + Number(line.exec(text)?.[1]) * 1024, 0) / 1e6;
}
