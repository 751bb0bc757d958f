/** Serves calls to an index writer, in a worker thread or, failing that, in the main thread. */
import path from "node:path";
import type { MessagePort } from "node:worker_threads";
import { StoreFailure } from "../../engine/ports/store.ts";
import { serveRequests, WorkerClient } from "../common/worker-thread.ts";
import { ContentFiles } from "../disk/content-files.ts";
import { requireFreeSpace } from "../disk/file-systems.ts";
import { storeFailureOf, whenFree } from "../disk/sqlite-failure.ts";
import type { OpenState } from "./document-terms.ts";
import { freeBatch, type IndexWorkerData, type RequestTo } from "./index-messages.ts";
import { IndexWriter } from "./index-writer.ts";

/** Free bytes that a batch may need for the WAL and the index file. */
const indexFreeBytes = 32 * 1024 * 1024;

/**
 * Serves the index of a store directory until the port closes. The thread may block for `busyMs`
 * while another writer is publishing; calls that find the index busy are retried regardless.
 */
export async function serveIndex(
  port: MessagePort,
  data: IndexWorkerData,
  busyMs: number,
): Promise<void> {
  const { directory, sealing } = data;
  const openRemoteState = data.states && remoteStates(data.states);
  if (sealing === undefined) return serveFile(port, directory, busyMs, openRemoteState);
  const { serveEncryptedIndex } = await import("./encrypted-index.ts");
  serveEncryptedIndex(port, directory, sealing, openRemoteState);
}

/**
 * Reads large states through the main thread, which has the connection to the store. They arrive
 * decrypted.
 */
function remoteStates(port: MessagePort): OpenState {
  const thread = new WorkerClient<string>(
    () => Object.assign(port, { terminate: () => port.close() }),
    (reason) => new StoreFailure("unavailable", reason),
  );
  return async (name) => {
    const bytes = (await thread.call(name)) as Uint8Array | undefined;
    if (bytes === undefined) return undefined;
    const body = {
      async *[Symbol.asyncIterator]() {
        yield bytes;
      },
      close: async () => {},
    };
    return { size: bytes.length, body };
  };
}

function serveFile(
  port: MessagePort,
  directory: string,
  busyMs: number,
  openRemoteState?: OpenState,
): void {
  const content = new ContentFiles(directory);
  const writer = new IndexWriter(
    directory,
    openRemoteState ?? ((name) => content.read(name)),
    busyMs,
  );
  // Requests run one at a time: a batch keeps its transaction open while it reads large states.
  serveRequests(port, directory, async (request: RequestTo<IndexWriter>) => {
    const { method, given } = request;
    const call = writer[method] as (...given: readonly unknown[]) => unknown;
    try {
      return await whenFree(async () => {
        try {
          // Closing needs no disk space.
          if (method !== "close") requireFreeSpace(path.join(directory, "index"), indexFreeBytes);
          return await call.apply(writer, given);
        } catch (error) {
          throw storeFailureOf(error, `the index of ${directory}`);
        }
      });
    } finally {
      if (method === "apply") freeBatch(given[0]);
    }
  });
}
