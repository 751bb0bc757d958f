/** The checkpointer's worker thread, which keeps writing to SQLite off the event loop. */
import { parentPort, workerData } from "node:worker_threads";
import { serveCheckpoints } from "./checkpointer.ts";

if (parentPort !== null) serveCheckpoints(parentPort, workerData);
