/**
 * Keeps the events of scripts' transactions on this machine. `update`, `release` and `txn commit`
 * cannot set a variable of their shell, and no store learns of a commit that never reached it.
 *
 * Each line is an event with its transaction's id. Lines are only appended, and are not synced:
 * outcomes are in the store, and a command that lacks an event takes the cautious way.
 */
import { appendFileSync, lstatSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { isXidText } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { cacheRoot } from "../../platform/files/cache-directory.ts";
import type { TxnEvent } from "./txn-history.ts";

type Env = NodeJS.ProcessEnv;

/** Twice the default time for which a store remembers an outcome. */
const keptMs = 48 * 3_600_000;

/** The second directory is for a user without a writable home. */
function directories(env: Env): string[] {
  const root = cacheRoot(env);
  const temporary = path.join(tmpdir(), `lockd-scripts-${process.geteuid?.() ?? 0}`);
  return root === undefined ? [temporary] : [path.join(root, "scripts"), temporary];
}

/** Another user may have made a directory of that name first. */
function isOurs(directory: string): boolean {
  const found = orUndefined(() => lstatSync(directory));
  return found?.isDirectory() === true && found.uid === (process.geteuid?.() ?? found.uid);
}

/** An id begins with its time, so the transactions of about an hour share 32 files. */
function fileName(txnId: string): string {
  return `${txnId.slice(0, 4)}${txnId.at(-2)}.log`;
}

export function readEvents(txnId: string, env: Env): TxnEvent[] {
  if (!isXidText(txnId)) return [];
  const files = directories(env)
    .filter(isOurs)
    .map((directory) => path.join(directory, fileName(txnId)));
  return files
    .flatMap((file) => orUndefined(() => readFileSync(file, "utf8").split("\n")) ?? [])
    .filter((line) => line.startsWith(`{"txnId":"${txnId}"`))
    .flatMap((line) => orUndefined(() => JSON.parse(line) as TxnEvent) ?? []);
}

/** Never rejects: a full or read-only disk must not fail a command that the store has accepted. */
export async function appendEvent(txnId: string, event: TxnEvent, env: Env): Promise<void> {
  if (!isXidText(txnId)) return;
  // The line break comes first, so that a line that a full disk has cut off spoils no other.
  const line = `\n${JSON.stringify({ txnId, ...event })}`;
  for (const directory of directories(env)) {
    if (await appendLine(directory, fileName(txnId), line).catch(() => false)) return;
  }
}

async function appendLine(directory: string, name: string, line: string): Promise<boolean> {
  if (!isOurs(directory)) {
    const { makeDirectory } = await import("../../platform/files/make-directory.ts");
    await makeDirectory(directory, 0o700);
    if (!isOurs(directory)) return false;
  }
  const file = path.join(directory, name);
  appendFileSync(file, line, { mode: 0o600 });
  const { size, mtimeMs } = lstatSync(file);
  const isNew = size === Buffer.byteLength(line);
  if (isNew) orUndefined(() => deleteFilesBefore(directory, mtimeMs - keptMs));
  return true;
}

function deleteFilesBefore(directory: string, limitMs: number): void {
  for (const name of readdirSync(directory).filter((one) => /^[0-9a-v]{5}\.log$/.test(one))) {
    const file = path.join(directory, name);
    if (lstatSync(file).mtimeMs < limitMs) rmSync(file, { force: true });
  }
}
