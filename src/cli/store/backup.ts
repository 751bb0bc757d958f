/** Saves, verifies and restores backups. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import path from "node:path";
import type { BackupCounts, Backups, RestoreResult } from "../../api/backups.ts";
import { isReplayable } from "../../api/bodies.ts";
import { failure } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { backupCalls } from "../../api/operations/backups.ts";
import { writeFields } from "../../api/operations/fields.ts";
import type { BackupEnd, BackupHeader } from "../../engine/backup/backup-format.ts";
import { openReplacement } from "../../platform/replace-file.ts";
import { plural } from "../../platform/text.ts";
import { openFileBody, untilAborted } from "../input/input.ts";
import { writeOut } from "../output/output.ts";
import { Progress, type ProgressMode, sizeText } from "../output/progress.ts";

export interface SaveBackup {
  /** A file, or - for standard output. */
  readonly target: string;
  readonly namespaces: readonly string[];
  readonly force: boolean;
  readonly failIfEmpty: boolean;
  readonly progress: ProgressMode;
  readonly call: LockdCall;
}

/**
 * The file appears only after it is synced and verified.
 * @throws already_there, file_unwritable, not_found
 */
export async function saveBackup(
  backups: Backups,
  { target, namespaces, force, failIfEmpty, progress: mode, call }: SaveBackup,
): Promise<ReadBackup> {
  const isFile = target !== "-";
  if (isFile && !force) await refuseExisting(target);
  const progress = new Progress(
    { label: isFile ? path.basename(target) : "backup", total: undefined },
    mode,
  );
  const file = isFile ? await openReplacement(target) : undefined;
  try {
    const body = await backups.save({ namespaces }, call);
    const write = (chunk: Uint8Array) => file?.write(chunk) ?? writeOut(chunk);
    const written = await readBackup(passedOn(progress.of(body), write), call.signal);
    if (failIfEmpty && isEmpty(written.end)) throw failure("not_found", emptyText);
    if (file === undefined) return written;
    const copy = await file.sync();
    if (copy !== undefined) await readBackup(createReadStream(copy), call.signal);
    if (!force) await refuseExisting(target);
    await file.commit();
    return written;
  } finally {
    await file?.abandon();
  }
}

/** @throws already_there */
async function refuseExisting(target: string): Promise<void> {
  const found = await stat(target).catch(() => undefined);
  if (found?.isFile() === true) throw failure("already_there", `${target} exists already`);
}

/** Writes each chunk, then passes it on. */
async function* passedOn(
  source: AsyncIterable<Uint8Array>,
  write: (chunk: Uint8Array) => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    await write(chunk);
    yield chunk;
  }
}

export interface RestoreFile {
  /** A file, or - for standard input. */
  readonly source: string;
  readonly progress: ProgressMode;
  readonly call: LockdCall;
  /** May refuse the backup before the store is touched. */
  readonly admit?: ((header: BackupHeader) => Promise<void>) | undefined;
}

/** A file is verified in full before the store is touched; piped input cannot be. */
export async function restoreFile(
  backups: Backups,
  { source, progress: mode, call, admit }: RestoreFile,
): Promise<RestoreResult> {
  const { body, size, close } = await openFileBody(source);
  const shown = (label: string): AsyncIterable<Uint8Array> =>
    new Progress({ label, total: size }, mode).of(body);
  try {
    const {
      header,
      end,
      whole = shown("restoring"),
    } = isReplayable(body)
      ? { ...(await readBackup(shown("checking"), call.signal)), whole: undefined }
      : await peekHeader(untilAborted(shown("restoring"), call.signal));
    await admit?.(header);
    const result = await backups.restore({}, whole, call);
    // An earlier version of the server names none.
    return result.undecided.length > 0 ? result : { ...result, undecided: end?.undecided ?? [] };
  } finally {
    await close();
  }
}

/** The header of a backup that can be read only once, and still all its bytes. */
async function peekHeader(source: AsyncIterable<Uint8Array>) {
  const { FrameReader, readHeader } = await import("../../engine/backup/backup-format.ts");
  const chunks = source[Symbol.asyncIterator]();
  const rest = { [Symbol.asyncIterator]: () => chunks };
  const seen: Uint8Array[] = [];
  const keep = async (chunk: Uint8Array): Promise<void> => void seen.push(Buffer.from(chunk));
  const header = await readHeader(new FrameReader(passedOn(rest, keep)));
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield* seen;
    yield* rest;
  }
  return { header, end: undefined, whole: whole() };
}

export interface ReadBackup {
  readonly header: BackupHeader;
  readonly end: BackupEnd;
}

/**
 * Reads a backup to its end, checking all of it; that needs no key.
 * @throws backup_damaged, backup_version_unknown
 */
async function readBackup(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): Promise<ReadBackup> {
  const { FrameReader, readHeader, readParts } = await import(
    "../../engine/backup/backup-format.ts"
  );
  const frames = new FrameReader(untilAborted(source, signal));
  try {
    const header = await readHeader(frames);
    for await (const part of readParts(frames)) {
      if (part.kind === "end") return { header, end: part.end };
    }
    throw new TypeError("a backup without an end was read to its end");
  } finally {
    await frames.close();
  }
}

/** Damaged records named in the error; the JSON output lists all. */
const namedMax = 5;

/** A short summary of a backup's contents. */
export function countsText({
  keys,
  messages,
  deadLetters,
  bodies,
  bodyBytes,
}: BackupCounts): string {
  const parts = [plural(keys, "key"), plural(messages, "message")];
  if (deadLetters > 0) parts.push(plural(deadLetters, "dead letter"));
  if (bodies > 0)
    parts.push(`${plural(bodies, "large body", "large bodies")} (${sizeText(bodyBytes)})`);
  return parts.join(", ");
}

const emptyText = "the backup is empty: it has no keys and no messages";

function isEmpty({ keys, messages, deadLetters }: BackupCounts): boolean {
  return keys + messages + deadLetters === 0;
}

/** What to know about a backup that was just saved from `place`. */
export function backupWarnings(counts: BackupCounts, place: string): string[] {
  const split = [
    "a restore of this backup rolls back these undecided transactions on this island alone, " +
      "though the other islands may commit them:",
    "to move the island, back it up when `lockd txn list` shows none of them as pending",
  ] as const;
  return warnings(counts, `${emptyText}; check that ${place} is the right place`, split);
}

/** What to know about a backup that was just restored. */
export function restoreWarnings(counts: BackupCounts): string[] {
  const split = [
    "these undecided transactions were rolled back on this island alone, though the other " +
      "islands may commit them:",
    "run `lockd txn rollback ID` for each; if one is committed already, redo its changes here",
  ] as const;
  return warnings(counts, emptyText, split);
}

function warnings(
  counts: BackupCounts,
  ifEmpty: string,
  [ifSplit, advice]: readonly [string, string],
): string[] {
  const ids = counts.undecided.map((txnId) => `  ${txnId}`);
  return [
    ...(isEmpty(counts) ? [`warning: ${ifEmpty}`] : []),
    ...(ids.length > 0 ? [`warning: ${ifSplit}`, ...ids, advice] : []),
  ];
}

/** Fails an incomplete backup, so that scripts notice. @throws store_corrupt */
export function refuseIncomplete({ damaged }: BackupCounts): void {
  refuseDamage("the backup lacks what the store could not read", damaged);
}

/** @throws store_corrupt unless the list is empty */
export function refuseDamage(consequence: string, damaged: readonly string[]): void {
  if (damaged.length === 0) return;
  const more = damaged.length > namedMax ? ` and ${damaged.length - namedMax} more` : "";
  throw failure("store_corrupt", `${consequence}: ${damaged.slice(0, namedMax).join(", ")}${more}`);
}

/** The counts as JSON, with their wire names. */
export function countsJson(result: RestoreResult): Record<string, unknown> {
  return writeFields(backupCalls.restore.answer, result);
}
