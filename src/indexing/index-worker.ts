/** The worker thread that extracts terms and writes the index, so requests never wait for it. */
import { parentPort, workerData } from "node:worker_threads";
import { serveIndex } from "./index-service.ts";

/** Milliseconds this thread waits for another process that is publishing. */
const busyMs = 30_000;

const { directory } = workerData as { readonly directory: string };
if (parentPort !== null) serveIndex(parentPort, directory, busyMs);
