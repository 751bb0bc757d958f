/**
 * Index files in a store directory: `index/<number>.db-v<format>`. A file that is damaged or holds
 * too much garbage is never repaired. A successor with the next number is built, and older files
 * are deleted once it is complete. So no file is rewritten under a process that has it open.
 * An encrypted store has snapshots there instead (`index-snapshots.ts`).
 */

import { existsSync, readdirSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import { makeStorePart } from "../../../platform/files/make-directory.ts";
import { codeOf } from "../../../platform/files/sqlite-failure.ts";

/**
 * Version of the schema and term encoding. It is part of a file's name, so that two versions of
 * lockd on one store each keep an index, instead of replacing the other's again and again.
 */
export const formatVersion = 2;

/**
 * File name extensions: `db` for a SQLite file, `sealed` for the snapshot of an encrypted index.
 */
type FileKind = "db" | "sealed";

export function indexDirectory(directory: string): string {
  return path.join(directory, "index");
}

export function indexFile(directory: string, number: number, kind: FileKind = "db"): string {
  return path.join(indexDirectory(directory), `${number}.${kind}-v${formatVersion}`);
}

/** Numbers of the existing files, newest first. */
export function indexNumbers(directory: string, kind: FileKind = "db"): number[] {
  return namesIn(directory)
    .filter((name) => name.endsWith(`.${kind}-v${formatVersion}`))
    .flatMap((name) => /^([1-9][0-9]{0,8})\.[^.]+$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((one, other) => other - one);
}

/**
 * Deletes every SQLite file with its journals; they are left from before the store was encrypted.
 */
export function deletePlaintext(directory: string): void {
  deleteNamed(directory, /^[0-9]+\.db(-|$)/);
}

/** Deletes the files of format 1. */
export function deleteFormerFormat(directory: string): void {
  deleteNamed(directory, /^[0-9]+\.(db(-wal|-shm|-journal)?|sealed)$/);
}

function deleteNamed(directory: string, pattern: RegExp): void {
  for (const name of namesIn(directory).filter((one) => pattern.test(one))) {
    rmSync(path.join(indexDirectory(directory), name), { force: true });
  }
}

function namesIn(directory: string): string[] {
  return existsSync(indexDirectory(directory)) ? readdirSync(indexDirectory(directory)) : [];
}

export function makeIndexDirectory(directory: string): void {
  // Throws if the store was moved away, whose place must stay free for its return.
  statSync(directory);
  makeStorePart(indexDirectory(directory));
  deleteFormerFormat(directory);
}

/** Deletes the files with lower numbers. A later writer deletes any that remain. */
export function deleteOlder(directory: string, than: number, kind: FileKind = "db"): void {
  for (const number of indexNumbers(directory, kind).filter((one) => one < than)) {
    const file = indexFile(directory, number, kind);
    for (const name of [file, `${file}-wal`, `${file}-shm`]) rmSync(name, { force: true });
  }
}

/** True for SQLite errors that mean the file is torn, corrupt or not a database. */
export function isCorruption(error: unknown): boolean {
  return /^SQLITE_(CORRUPT|NOTADB|FORMAT|ERROR|IOERR_SHORT_READ)/.test(codeOf(error));
}
