/** Serves calls to an index writer, in a worker thread or, failing that, in the main thread. */
import path from "node:path";
import type { MessagePort } from "node:worker_threads";
import { freeBytes } from "../bytes/free-bytes.ts";
import { answerRequests } from "../storage/asked-thread.ts";
import { ContentFiles } from "../storage/disk/content-files.ts";
import { refuseWithoutRoom } from "../storage/disk/file-systems.ts";
import { storeFailureOf, whenFree } from "../storage/disk/sqlite-failure.ts";
import { IndexWriter } from "./index-writer.ts";

/** Free bytes that a batch may need for the WAL and the index file. */
const indexRoom = 32 * 1024 * 1024;

export type IndexRequest = {
  [M in keyof IndexWriter]: {
    readonly method: M;
    readonly given: Parameters<IndexWriter[M]>;
  };
}[keyof IndexWriter];

/**
 * Serves the index of a store directory until the port closes. The thread may block for `busyMs`
 * while another writer is publishing; calls that find the index busy are retried regardless.
 */
export function serveIndex(port: MessagePort, directory: string, busyMs: number): void {
  const content = new ContentFiles(directory);
  const writer = new IndexWriter(directory, (name) => content.read(name), busyMs);
  // Requests run one at a time: a batch keeps its transaction open while it reads large states.
  answerRequests(port, directory, async (request: IndexRequest) => {
    const { method, given } = request;
    const call = writer[method] as (...given: readonly unknown[]) => unknown;
    try {
      return await whenFree(async () => {
        try {
          // Closing needs no disk space.
          if (method !== "close") refuseWithoutRoom(path.join(directory, "index"), indexRoom);
          return await call.apply(writer, given);
        } catch (error) {
          throw storeFailureOf(error, `the index of ${directory}`);
        }
      });
    } finally {
      // All records of a batch share one buffer.
      const first = method === "apply" ? given[0].records[0] : undefined;
      if (first !== undefined) freeBytes(new Uint8Array(first.bytes.buffer));
    }
  });
}
