/** `lockd work` and `lockd subscribe --exec`: a command for each message. */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { exitCodes } from "../../api/error-registry.ts";
import type { DequeueRequest } from "../../api/queues.ts";
import type { ConnectInput, Connection } from "../connection/connect.ts";
import { RunClock } from "../run/leases.ts";
import { refuseMemoryStore } from "../run/run-under-lease.ts";
import { SignalWatch } from "../run/signals.ts";
import { Watchdog } from "../run/watchdog.ts";
import { abandonedDirectories, makeOwnedDirectory } from "./owned-directories.ts";
import type { workTerms } from "./work-plan.ts";
import { Worker } from "./worker.ts";

export interface RunWorkerParts extends ReturnType<typeof workTerms> {
  readonly connection: Connection;
  /** For the connections to other islands. */
  readonly input: ConnectInput;
  readonly take: DequeueRequest;
  readonly command: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly say: (text: string) => void;
}

/** @returns the exit code @throws errors that would hit every message */
export async function runWorker(parts: RunWorkerParts): Promise<number> {
  const { lockd, mode } = parts.connection;
  refuseMemoryStore(mode);
  const islands = parts.overIslands
    ? new (await import("../run/txn-islands.ts")).TxnIslands(parts.connection, parts.input)
    : undefined;
  const parent = parts.payloadDirectory ?? tmpdir();
  await removeAbandoned(parent, parts.say);
  const directory = await makeOwnedDirectory(parent);
  const clock = new RunClock();
  const watchdog = new Watchdog(clock);
  const own = { clock, lockd, queues: lockd.queues, mode, directory, watchdog, islands };
  const worker = new Worker({ ...parts, ...own });
  let last: NodeJS.Signals | undefined;
  const signals = new SignalWatch(["SIGINT", "SIGTERM", "SIGHUP"], (name) => {
    last = name;
    worker.end();
  });
  try {
    const { forced } = await worker.run();
    // A worker that is asked to stop succeeds if its commands finish in time.
    if (!forced) return exitCodes.ok;
    return last === "SIGINT" ? exitCodes.interrupted : exitCodes.terminated;
  } finally {
    signals.stop();
    watchdog.close();
    await islands?.close();
    await rm(directory, { recursive: true, force: true });
  }
}

/** Removes the payloads of killed workers. A failure is only reported. */
async function removeAbandoned(parent: string, say: (text: string) => void): Promise<void> {
  for (const directory of abandonedDirectories(parent)) {
    try {
      await rm(directory, { recursive: true, force: true });
      say(`removed ${directory}, left by a worker that was killed`);
    } catch (error) {
      say(`${directory} of a killed worker cannot be removed: ${(error as Error).message}`);
    }
  }
}
