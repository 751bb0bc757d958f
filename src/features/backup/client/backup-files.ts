/** Saves a backup to a file and restores one from a file, verifying it on the way. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import type { BackupCounts, Backups, RestoreResult } from "../../../api/backups.ts";
import { isReplayable } from "../../../api/bodies.ts";
import { failure } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { abortableChunks } from "../../../platform/bytes/chunks.ts";
import { openReplacement } from "../../../platform/files/replace-file.ts";
import type { BackupEnd, BackupHeader } from "../engine/backup-format.ts";

/** Passes bytes through, for example to show progress. */
type Tap = (bytes: AsyncIterable<Uint8Array>) => AsyncIterable<Uint8Array>;

interface SaveOptions {
  /** The path of a file, or a function that takes the bytes. */
  readonly target: string | ((chunk: Uint8Array) => Promise<void>);
  readonly namespaces: readonly string[];
  readonly force: boolean;
  readonly failIfEmpty: boolean;
  readonly tap: Tap;
  readonly call: LockdCall;
}

/**
 * A file appears only after it is synced and verified.
 * @throws already_there, file_unwritable, not_found
 */
export async function saveBackup(backups: Backups, options: SaveOptions): Promise<VerifiedBackup> {
  const { target, namespaces, force, failIfEmpty, tap, call } = options;
  const copyTo = async (write: (chunk: Uint8Array) => Promise<void>) => {
    const body = await backups.save({ namespaces }, call);
    const written = await verifyBackup(tee(tap(body), write), call.signal);
    if (failIfEmpty && isEmptyBackup(written.end)) throw failure("not_found", emptyBackupText);
    return written;
  };
  if (typeof target !== "string") return await copyTo(target);
  if (!force) await refuseExisting(target);
  const file = await openReplacement(target);
  try {
    const written = await copyTo(file.write);
    const copy = await file.sync();
    if (copy !== undefined) await verifyBackup(createReadStream(copy), call.signal);
    if (!force) await refuseExisting(target);
    await file.commit();
    return written;
  } finally {
    await file.abandon();
  }
}

/** @throws already_there */
async function refuseExisting(target: string): Promise<void> {
  const found = await stat(target).catch(() => undefined);
  if (found?.isFile() === true) throw failure("already_there", `${target} exists already`);
}

/** Writes each chunk, then passes it on. */
async function* tee(
  source: AsyncIterable<Uint8Array>,
  write: (chunk: Uint8Array) => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    await write(chunk);
    yield chunk;
  }
}

interface RestoreOptions {
  readonly tap: (phase: "checking" | "restoring") => Tap;
  /** May refuse the backup before the store is touched. */
  readonly admit?: ((header: BackupHeader) => Promise<void>) | undefined;
  readonly call: LockdCall;
}

/** A replayable body, such as a file, is verified in full before the store is touched. */
export async function restoreBackup(
  backups: Backups,
  body: AsyncIterable<Uint8Array>,
  { tap, admit, call }: RestoreOptions,
): Promise<RestoreResult> {
  const restored = tap("restoring")(body);
  const { header, whole } = isReplayable(body)
    ? { ...(await verifyBackup(tap("checking")(body), call.signal)), whole: restored }
    : await peekHeader(abortableChunks(restored, call.signal));
  await admit?.(header);
  return await backups.restore({}, whole, call);
}

/**
 * Reads the header of a backup that cannot be replayed, and returns it with a stream of all the
 * bytes.
 */
async function peekHeader(source: AsyncIterable<Uint8Array>) {
  const { FrameReader, readHeader } = await import("../engine/backup-format.ts");
  const chunks = source[Symbol.asyncIterator]();
  const rest = { [Symbol.asyncIterator]: () => chunks };
  const seen: Uint8Array[] = [];
  const keep = async (chunk: Uint8Array): Promise<void> => void seen.push(Buffer.from(chunk));
  const header = await readHeader(new FrameReader(tee(rest, keep)));
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield* seen;
    yield* rest;
  }
  return { header, whole: whole() };
}

export interface VerifiedBackup {
  readonly header: BackupHeader;
  readonly end: BackupEnd;
}

/**
 * Reads a backup to its end, checking all of it; that needs no key.
 * @throws backup_damaged, backup_version_unknown
 */
async function verifyBackup(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): Promise<VerifiedBackup> {
  const { FrameReader, readHeader } = await import("../engine/backup-format.ts");
  const { readCheckedParts } = await import("../engine/missing-bodies.ts");
  const frames = new FrameReader(abortableChunks(source, signal));
  try {
    const header = await readHeader(frames);
    for await (const part of readCheckedParts(frames)) {
      if (part.kind === "end") return { header, end: part.end };
    }
    throw new TypeError("a backup without an end was read to its end");
  } finally {
    await frames.close();
  }
}

export const emptyBackupText = "the backup is empty: it has no keys and no messages";

export function isEmptyBackup({ keys, messages, deadLetters }: BackupCounts): boolean {
  return keys + messages + deadLetters === 0;
}
