/** The worker thread that extracts terms and writes the index, so requests never wait for it. */
import { parentPort, workerData } from "node:worker_threads";
import type { IndexWorkerData } from "./index-messages.ts";
import { serveIndex } from "./index-writer.ts";

/** Milliseconds this thread waits for another process that is publishing. */
const busyMs = 30_000;

if (parentPort !== null) await serveIndex(parentPort, workerData as IndexWorkerData, busyMs);
