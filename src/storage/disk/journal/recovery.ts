/** Replays journal segments into SQLite: after a crash, and for each checkpoint. */
import { unlinkSync } from "node:fs";
import path from "node:path";
import { freeBytes } from "../../../platform/bytes/buffers.ts";
import { syncDirectory } from "../../../platform/files/replace-file.ts";
import { codeOf, storeFailureOf } from "../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../ports/store.ts";
import { diskSpaceOf } from "../reserve.ts";
import type { SqliteRows } from "../sqlite-rows.ts";
import { journalDirectory, readSegment, segmentsIn } from "./segment-format.ts";

/**
 * Writes everything that a dead owner acknowledged into SQLite, and leaves an empty journal.
 * Idempotent and crash-safe: a segment is removed only after its checkpoint is durable, oldest
 * first. The caller holds the owner's lock. All but the last sync is done before the first `await`.
 * @throws StoreFailure "corrupt" naming file and offset
 */
export async function recoverJournal(dependencies: {
  readonly directory: string;
  readonly rows: SqliteRows;
}): Promise<void> {
  const segments = segmentsIn(dependencies.directory);
  refuseGaps(segments, dependencies.rows.lastSeq());
  for (const file of segments) checkpointSegment(file, dependencies.rows);
  if (segments.length === 0) return;
  await remove(dependencies.directory, segments);
}

/**
 * An unsealed segment may be followed only by an unused one that was prepared ahead. A segment may
 * be missing only if SQLite already has the next one, and therefore the missing one too.
 * @param knownSeq the last sequence that SQLite has
 * @throws StoreFailure "corrupt"
 */
export function refuseGaps(segments: readonly string[], knownSeq: number): void {
  let lastSeq = knownSeq;
  let before: { readonly file: string; readonly generation: number; sealed: boolean } | undefined;
  for (const file of segments) {
    const { generation, sealed, entries, isConsecutive } = readSegment(file);
    if (generation !== Number(path.basename(file, ".seg"))) {
      throw new StoreFailure("corrupt", `${file}: holds segment ${generation}`);
    }
    const hasNewEntries = (entries.at(-1)?.seq ?? 0) > knownSeq;
    if (before !== undefined && hasNewEntries && !before.sealed) {
      throw new StoreFailure("corrupt", `${before.file}: not finished, but ${file} follows`);
    }
    if (before !== undefined && hasNewEntries && generation !== before.generation + 1) {
      throw new StoreFailure("corrupt", `${file}: segment ${generation - 1} before it is missing`);
    }
    if (isConsecutive && (entries[0]?.seq ?? 0) > lastSeq + 1) {
      const why = "a segment was lost, or the store was copied while it was in use";
      throw new StoreFailure("corrupt", `${file}: the writes before it are missing: ${why}`);
    }
    // A segment is sealed only once its successor is durable.
    if (hasNewEntries && sealed && file === segments.at(-1)) {
      throw new StoreFailure("corrupt", `${file}: segment ${generation + 1} after it is missing`);
    }
    lastSeq = Math.max(lastSeq, entries.at(-1)?.seq ?? 0);
    before = { file, generation, sealed };
  }
}

async function remove(directory: string, files: readonly string[]): Promise<void> {
  const journal = journalDirectory(directory);
  try {
    for (const file of files) unlinkSync(file);
    await syncDirectory(journal);
  } catch (error) {
    if (codeOf(error) !== "ENOENT") throw storeFailureOf(error, journal);
  }
}

/** What one entry may add to the WAL beside its bytes: a page of the table and of each index. */
const walBytesPerEntry = 3 * 4096;

/**
 * Writes a segment into SQLite durably; may be repeated. It takes one transaction, or several of
 * whole frames if the WAL of one might not fit on the disk. @throws StoreFailure
 */
export function checkpointSegment(file: string, rows: SqliteRows): void {
  const { entries, frameEnds, buffer } = readSegment(file);
  const { freeBytes: free, heldBytes } = diskSpaceOf(path.dirname(rows.path));
  const walBytesMax = (free + heldBytes) / 4;
  let from = 0;
  let at = 0;
  let walBytes = 0;
  for (const end of frameEnds) {
    for (; at < end; at += 1) walBytes += walBytesPerEntry + (entries[at]?.bytes?.length ?? 0);
    if (walBytes < walBytesMax && end < entries.length) continue;
    rows.writeEntries(entries.slice(from, end), entries[end - 1]?.seq ?? 0);
    from = end;
    walBytes = 0;
  }
  freeBytes(buffer);
}
