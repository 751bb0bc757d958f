/**
 * Stores, next to a file, the highest fencing token seen for it, and refuses older tokens. Why that
 * is safe:
 *
 * - Comparing and raising the token are atomic: the fence file is a small SQLite database with a
 *   kernel lock, which one process holds at a time and loses only by dying. A process that is
 *   merely slow or stopped keeps it, and the others wait.
 * - A raised token is on disk before anybody acts on it. A crash may leave a token raised whose
 *   holder did nothing, never the other way round.
 * - A replacement is renamed into place under the lock. A check alone shows only that no newer
 *   token has passed yet; a newer holder may come between the check and a later write.
 */

import { randomUUID } from "node:crypto";
import { lstatSync, readlinkSync, realpathSync } from "node:fs";
import { open, rename, rm, stat } from "node:fs/promises";
import path from "node:path";
import type Database from "better-sqlite3";
import { failure, LockdError } from "../../api/errors.ts";
import { fileSystemOf, whyUnreliableForSqlite } from "../../platform/files/file-systems.ts";
import { heldByText } from "../../platform/files/lock-holder.ts";
import { openPrivateLock } from "../../platform/files/private-database.ts";
import { syncDirectory } from "../../platform/files/replace-file.ts";
import { codeOf } from "../../platform/files/sqlite-failure.ts";
import { messageOf } from "../../platform/system-errors.ts";
import { note } from "../output/output.ts";

const lockWaitMsMax = 10_000;

export interface FenceCheck {
  readonly file: string;
  readonly token: number;
  /** The `namespace/key` that the token belongs to, if known. */
  readonly key?: string | undefined;
  /** A complete and synced file in the same directory, to be put in the place of `file`. */
  readonly replacement?: string | undefined;
}

interface FenceResult {
  readonly file: string;
  readonly fenceFile: string;
  readonly token: number;
  /** The highest token before this check; undefined when it was the first. */
  readonly seen: number | undefined;
  readonly replaced: boolean;
}

interface FenceRow {
  readonly key: string | null;
  readonly token: number;
  readonly raised_at: string;
}

const schema = `CREATE TABLE IF NOT EXISTS fence(
  one INTEGER PRIMARY KEY CHECK (one = 1), key TEXT, token INTEGER NOT NULL, raised_at TEXT NOT NULL
)`;

const raise = `INSERT INTO fence(one, key, token, raised_at) VALUES(1, @key, @token, @now)
  ON CONFLICT(one) DO UPDATE SET token = @token, key = coalesce(@key, key), raised_at = @now`;

/** Max symbolic links followed, as in Linux. */
const linksMax = 40;

/**
 * Resolves symbolic links, so that all names of a file have one fence file. Dangling links are
 * resolved too; otherwise the fence file would change once the file is created.
 */
export function resolvedFile(file: string): string {
  let name = path.resolve(file);
  for (let links = 0; links <= linksMax; links += 1) {
    try {
      return realpathSync(name);
    } catch (error) {
      // A path that cannot be resolved may already have a fence file under another name.
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
    const directory = realpathSync(path.dirname(name));
    name = path.join(directory, path.basename(name));
    const isLink = lstatSync(name, { throwIfNoEntry: false })?.isSymbolicLink() === true;
    if (!isLink) return name;
    name = path.resolve(directory, readlinkSync(name));
  }
  throw new Error(`${file}: more than ${linksMax} links`);
}

/**
 * Passes when no newer token was seen, and remembers this one.
 * @throws fencing_token_stale, fence_key_mismatch, fence_unusable
 */
export async function checkFence(check: FenceCheck, now: Date): Promise<FenceResult> {
  try {
    const file = resolvedFile(check.file);
    const directory = path.dirname(file);
    const system = await fileSystemOf(directory);
    const reason = whyUnreliableForSqlite(directory, system);
    if (reason !== undefined) {
      if (system.isTolerated !== true) throw failure("fence_unusable", reason);
      note(`warning: ${reason}; a former holder on another machine may pass`);
    }
    const fenceFile = `${file}.fence`;
    const db = openPrivateLock(fenceFile, { timeout: lockWaitMsMax });
    try {
      return await checkAt({ ...check, file }, { fenceFile, db, now });
    } catch (error) {
      // Setting a pragma reads the fence file, and so may be the first to wait for it.
      throw codeOf(error).startsWith("SQLITE_BUSY") ? fenceBusyError(fenceFile, error) : error;
    } finally {
      db.close();
    }
  } catch (error) {
    if (error instanceof LockdError) throw error;
    const reason = messageOf(error);
    throw failure("fence_unusable", `the fence file of ${check.file}: ${reason}`, { cause: error });
  }
}

interface OpenFence {
  readonly fenceFile: string;
  readonly db: Database.Database;
  readonly now: Date;
}

/**
 * May leave a transaction open. The caller closes the database, which rolls it back and unlocks.
 */
async function checkAt(check: FenceCheck, open: OpenFence): Promise<FenceResult> {
  const { file, token, replacement } = check;
  // The directory entry of the rollback journal counts too, hence EXTRA.
  open.db.pragma("synchronous = EXTRA");
  begin(open);
  open.db.exec(schema);
  const before = seenToken(open.db);
  refuse(check, before);
  const key = check.key ?? null;
  if (before?.token !== token || (before.key === null && key !== null)) {
    open.db.prepare(raise).run({ key, token, now: open.now.toISOString() });
  }
  open.db.exec("COMMIT");
  const result = { file, fenceFile: open.fenceFile, token, seen: before?.token };
  if (replacement === undefined) return { ...result, replaced: false };
  begin(open);
  refuse(check, seenToken(open.db));
  await rename(replacement, file);
  await syncDirectory(path.dirname(file));
  return { ...result, replaced: true };
}

function seenToken(db: Database.Database): FenceRow | undefined {
  return db.prepare("SELECT key, token, raised_at FROM fence").get() as FenceRow | undefined;
}

/** @throws fencing_token_stale, fence_key_mismatch */
function refuse({ file, token, key }: FenceCheck, row: FenceRow | undefined): void {
  if (row === undefined) return;
  if (row.key !== null && key !== undefined && row.key !== key) {
    const detail = `${file} is fenced by tokens of ${row.key}, and this one is of ${key}`;
    throw failure("fence_key_mismatch", detail);
  }
  if (token >= row.token) return;
  const detail = `token ${token} for ${file} is older than ${row.token}, seen at ${row.raised_at}`;
  throw failure("fencing_token_stale", detail);
}

/** Waits for the fence file's lock, at most {@link lockWaitMsMax}. @throws fence_unusable */
function begin({ db, fenceFile }: OpenFence): void {
  const endsAt = performance.now() + lockWaitMsMax;
  for (;;) {
    try {
      db.exec("BEGIN EXCLUSIVE");
      return;
    } catch (error) {
      if (!codeOf(error).startsWith("SQLITE_BUSY")) throw error;
      if (performance.now() < endsAt) continue;
      throw fenceBusyError(fenceFile, error);
    }
  }
}

function fenceBusyError(fenceFile: string, cause: unknown): Error {
  const detail = `${fenceFile} was in use by another process for ${lockWaitMsMax / 1000} s`;
  return failure("fence_unusable", detail + heldByText(fenceFile), { cause });
}

const newFileMode = 0o600;

/**
 * Writes a file's next content to a synced temporary file beside it, with the same mode and owner.
 * The caller renames or removes it.
 */
export async function stageReplacement(
  file: string,
  content: AsyncIterable<Uint8Array>,
): Promise<string> {
  const found = await stat(file).catch(() => undefined);
  const mode = found === undefined ? newFileMode : found.mode & 0o777;
  const staged = `${file}.tmp-${randomUUID().slice(0, 8)}`;
  const handle = await open(staged, "wx", mode);
  try {
    for await (const chunk of content) await handle.appendFile(chunk);
    await handle.chmod(mode);
    // Only root may change the owner, and root must not take the file away from its owner.
    if (found !== undefined) await handle.chown(found.uid, found.gid).catch(() => {});
    await handle.sync();
  } catch (error) {
    await rm(staged, { force: true });
    throw error;
  } finally {
    await handle.close();
  }
  return staged;
}
