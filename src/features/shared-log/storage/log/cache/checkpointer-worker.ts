/**
 * The checkpointer's worker thread, with the jobs of a cache. The build ships only this one, for
 * the journal too.
 */
import { parentPort, workerData } from "node:worker_threads";
import { serveCheckpoints } from "../../../../../storage/disk/journal/checkpointer.ts";
import type { CacheJob } from "./cache-file.ts";

if (parentPort !== null) {
  serveCheckpoints(parentPort, workerData, async (rows, job: CacheJob) =>
    (await import("./cache-file.ts")).performJob(rows, job),
  );
}
