/** Finds the process that holds the write lock of a database. Only Linux tells, in /proc. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";

export interface LockHolder {
  readonly pid: number;
  /** The program and what it runs, without further arguments, which may be secret. */
  readonly command: string | undefined;
  readonly isStopped: boolean;
}

/** The byte of SQLite's shared memory that a writer locks. */
const walWriteByte = 120;

/** The number, type, pid, device, inode and first byte of a lock; a waiter's line differs. */
const writeLockLine = /^\d+: POSIX +\w+ +WRITE ([1-9]\d*) (\w+):(\w+):(\d+) (\d+) /gm;

/** Undefined if there is none, or it cannot be seen from here, as in another container. */
export function lockHolderOf(database: string): LockHolder | undefined {
  const locks = [...(textOf("/proc/locks") ?? "").matchAll(writeLockLine)];
  for (const file of [database, `${database}-shm`]) {
    const found = orUndefined(() => statSync(file));
    if (found === undefined) continue;
    for (const [, pid = "", major = "", minor = "", inode, firstByte] of locks) {
      if (Number(inode) !== found.ino) continue;
      if (file !== database && Number(firstByte) !== walWriteByte) continue;
      const isSameDevice = deviceOf(major, minor) === found.dev;
      if (isSameDevice || hasOpen(pid, found)) return describe(Number(pid));
    }
  }
  return undefined;
}

/** For example `process 4711 (node app.js), which is stopped`. */
export function holderText({ pid, command, isStopped }: LockHolder): string {
  const name = command === undefined ? `process ${pid}` : `process ${pid} (${command})`;
  return isStopped ? `${name}, which is stopped` : name;
}

/** For the end of a message about a locked file; empty if the holder is not known. */
export function heldByText(database: string): string {
  const holder = lockHolderOf(database);
  return holder === undefined ? "" : `; it is held by ${holderText(holder)}`;
}

function describe(pid: number): LockHolder {
  const [program = "", argument = ""] = (textOf(`/proc/${pid}/cmdline`) ?? "").split("\0");
  // A process that has set its title has all its arguments in the first word.
  const words = [...program.split(" "), argument].slice(0, 2);
  const names = words.filter((word) => /^[\w./][\w./@+-]*$/.test(word));
  // The state follows the program's name, which may contain anything.
  const isStopped = /\) [Tt] [^)]*$/.test(textOf(`/proc/${pid}/stat`) ?? "");
  return {
    pid,
    command: names.map((name) => path.basename(name)).join(" ") || undefined,
    isStopped,
  };
}

/** As `makedev` of the C library. */
function deviceOf(majorText: string, minorText: string): number {
  const major = Number.parseInt(majorText, 16);
  const minor = Number.parseInt(minorText, 16);
  return (minor >> 8) * 2 ** 20 + major * 256 + (minor % 256);
}

/** Btrfs and overlay file systems list their locks under another device than `stat` reports. */
function hasOpen(pid: string, file: { readonly dev: number; readonly ino: number }): boolean {
  return (orUndefined(() => readdirSync(`/proc/${pid}/fd`)) ?? []).some((fd) => {
    const found = orUndefined(() => statSync(`/proc/${pid}/fd/${fd}`));
    return found?.ino === file.ino && found.dev === file.dev;
  });
}

function textOf(file: string): string | undefined {
  return orUndefined(() => readFileSync(file, "utf8"));
}
