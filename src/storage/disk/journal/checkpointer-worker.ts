/** The checkpointer's worker thread, which keeps writing to SQLite off the event loop. */
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { serveRequests } from "../../common/worker-thread.ts";
import { workerLimits } from "../shrink.ts";
import { SqliteRows } from "../sqlite-rows.ts";
import type { CheckpointerRequest } from "./checkpointer.ts";
import { checkpointSegment } from "./recovery.ts";

const { databasePath } = workerData as { readonly databasePath: string };
if (parentPort !== null) serve(parentPort);

function serve(port: MessagePort): void {
  // Opened by the first request, so that a busy database fails that request and it is retried.
  let rows: SqliteRows | undefined;
  serveRequests(port, databasePath, async (request: CheckpointerRequest) => {
    if (request.kind === "stop") return rows?.close();
    rows ??= SqliteRows.open({ path: databasePath });
    if (request.kind === "move") return checkpointSegment(request.file, rows);
    if (request.kind === "shrink") return rows.shrink(workerLimits);
    return (
      await import("../../../features/shared-log/storage/log/cache/cache-file.ts")
    ).performJob(rows, request.job);
  });
}
