/**
 * Index files in a store directory: `index/<number>.db`. A file that is damaged, has an old format
 * or holds too much garbage is never repaired. A successor with the next number is built, and older
 * files are deleted once it is complete. So no file is rewritten under a process that has it open.
 */
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { codeOf } from "../storage/disk/sqlite-failure.ts";

const filePattern = /^([1-9][0-9]{0,8})\.db$/;

function indexDirectory(directory: string): string {
  return path.join(directory, "index");
}

export function indexFile(directory: string, number: number): string {
  return path.join(indexDirectory(directory), `${number}.db`);
}

/** Numbers of the existing files, newest first. */
export function indexNumbers(directory: string): number[] {
  if (!existsSync(indexDirectory(directory))) return [];
  return readdirSync(indexDirectory(directory))
    .flatMap((name) => filePattern.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((one, other) => other - one);
}

export function makeIndexDirectory(directory: string): void {
  mkdirSync(indexDirectory(directory), { recursive: true, mode: 0o700 });
}

/** Deletes the files with lower numbers. A later writer deletes any that remain. */
export function deleteOlder(directory: string, than: number): void {
  for (const number of indexNumbers(directory).filter((one) => one < than)) {
    const file = indexFile(directory, number);
    for (const name of [file, `${file}-wal`, `${file}-shm`]) rmSync(name, { force: true });
  }
}

/** True for SQLite errors that mean the file is torn, corrupt or not a database. */
export function isDamage(error: unknown): boolean {
  return /^SQLITE_(CORRUPT|NOTADB|FORMAT|ERROR|IOERR_SHORT_READ)/.test(codeOf(error));
}
