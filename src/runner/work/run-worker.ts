/** `lockd work` and `lockd subscribe --exec`: a command for each message. */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { exitCodes } from "../../api/error-registry.ts";
import { RunClock } from "../fencing/deadlines.ts";
import { Watchdog } from "../fencing/watchdog.ts";
import { SignalWatch } from "../process/signals.ts";
import { abandonedDirectories, makeOwnedDirectory } from "./payload-directories.ts";
import { Worker, type WorkerParts } from "./worker.ts";

export interface RunWorkerParts
  extends Omit<WorkerParts, "clock" | "queues" | "directory" | "watchdog"> {
  /** Where the worker creates its directory of payloads. Default: the temporary directory. */
  readonly payloadDirectory: string | undefined;
}

/** @returns the exit code @throws errors that would hit every message */
export async function runWorker(parts: RunWorkerParts): Promise<number> {
  const parent = parts.payloadDirectory ?? tmpdir();
  await removeAbandoned(parent, parts.say);
  const directory = await makeOwnedDirectory(parent);
  const clock = new RunClock();
  const watchdog = new Watchdog(clock);
  const worker = new Worker({ ...parts, clock, queues: parts.lockd.queues, directory, watchdog });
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
