/**
 * Converts a directory's SQLite store to a shared log. Bytes are copied as they are, so encrypted
 * values stay encrypted.
 *
 * The log is written below `converting`. The commit point is one SQLite transaction that retires
 * the database and names that log. Before it, the database is the store and the copy is garbage.
 * After it, nobody can use the database, and the next process to open the directory moves the log
 * into place.
 */

import { randomUUID } from "node:crypto";
import { rm, rmdir } from "node:fs/promises";
import path from "node:path";
import { entriesOf } from "../../../platform/files/atomic-file.ts";
import { makeStorePart } from "../../../platform/files/make-directory.ts";
import { syncDirectory } from "../../../platform/files/replace-file.ts";
import { retryWhileBusy } from "../../../platform/files/sqlite-failure.ts";
import { BulkWriter } from "../../../ports/bulk-writer.ts";
import { listLimitMax, type Store, StoreFailure } from "../../../ports/store.ts";
import { ContentFiles } from "../../../storage/disk/content-files.ts";
import { convertingDirectoryOf } from "../../../storage/disk/directory-layout.ts";
import { finishConversion } from "../../../storage/disk/finish-conversion.ts";
import { withOwnership } from "../../../storage/disk/open-disk-store.ts";
import { successorKey } from "../../../storage/disk/rows-schema.ts";
import type { SqliteRows } from "../../../storage/disk/sqlite-rows.ts";
import { FileBlobs } from "./blobs/file-blobs.ts";
import type { LogStoreOptions } from "./log/log-ports.ts";
import { openLogStore } from "./log/open-log.ts";

type ConvertOptions = Pick<LogStoreOptions, "log" | "onNotice">;

/**
 * `check` may refuse the store before anything is changed.
 * @throws store_owned, store_unusable, store_version_unknown, store errors
 */
export async function convertToLog(
  directory: string,
  options: ConvertOptions,
  check: (rows: SqliteRows) => Promise<void>,
): Promise<void> {
  await withOwnership(directory, async (rows) => {
    await check(rows);
    const name = randomUUID();
    // From here on an earlier converter cannot retire the database, so its copy may go.
    await retryWhileBusy(() => rows.setSuccessor(name));
    options.onNotice?.("storage.disk.converting", { directory });
    const converting = convertingDirectoryOf(directory);
    const remove = (one: string) =>
      rm(path.join(converting, one), { recursive: true, force: true });
    for (const earlier of await entriesOf(converting)) await remove(earlier);
    const seq = rows.lastSeq();
    const encryptionMetadata = rows.encryptionMetadata();
    const counts = await writeLog({ directory, name, rows }, options).catch(async (error) => {
      await remove(name)
        .then(() => rmdir(converting))
        .catch(() => {});
      throw error;
    });
    await retryWhileBusy(() =>
      rows.retire(() => {
        const isOurs =
          rows.getMeta(successorKey) === name && rows.encryptionMetadata() === encryptionMetadata;
        if (isOurs && rows.lastSeq() === seq) return;
        const detail = "another machine used it during its conversion; stop all that use it";
        throw new StoreFailure("failed", detail);
      }),
    );
    options.onNotice?.("storage.disk.converted", { directory, ...counts });
  });
  await finishConversion(directory);
}

async function writeLog(
  { directory, name, rows }: { directory: string; name: string; rows: SqliteRows },
  options: ConvertOptions,
) {
  const root = path.join(convertingDirectoryOf(directory), name);
  async function makeRoot(): Promise<void> {
    makeStorePart(root);
    await syncDirectory(path.dirname(root));
    await syncDirectory(directory);
  }
  const blobs = new FileBlobs({ label: `disk://${directory}`, root, makeRoot });
  const store = await openLogStore(
    { kind: "disk", directory },
    {
      accessMode: "multi-process",
      initialMetadata: async () => rows.encryptionMetadata(),
      log: { ...options.log, catchesUp: true, ports: { ...options.log?.ports, blobs } },
    },
  );
  try {
    return await copy(rows, new ContentFiles(directory), store);
  } finally {
    await store.close();
  }
}

async function copy(rows: SqliteRows, content: ContentFiles, store: Store) {
  const writer = new BulkWriter(store);
  const counts = { records: 0, bodies: 0 };
  try {
    for (let after: string | undefined, more = true; more;) {
      const page = await retryWhileBusy(() => rows.scan("", after, listLimitMax));
      for (const { name, bytes } of page.objects) {
        await writer.add({ kind: "put", name, bytes, when: { kind: "any" } });
      }
      counts.records += page.objects.length;
      after = page.objects.at(-1)?.name;
      more = page.more;
    }
    for (let after: string | undefined, more = true; more; more = after !== undefined) {
      const page = await content.list("", { after, limit: listLimitMax });
      for (const name of page.names) {
        const found = await content.read(name);
        if (found === undefined) continue;
        await writer.addBody(name, found.size, found.body).finally(() => found.body.close());
        counts.bodies += 1;
      }
      after = page.next;
    }
    await writer.flush();
    // Forces a frame with the records of the last bodies. Closing would too, but reports no
    // failure.
    await store.listStreams("", { limit: 1 });
    return counts;
  } finally {
    await writer.idle();
  }
}
