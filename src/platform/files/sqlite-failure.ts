/**
 * Translates SQLite and file system errors into store failures, and retries while SQLite is busy.
 */
import { closeSync, openSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { StoreFailure, type StoreFailureKind } from "../../ports/store.ts";
import { sleep } from "../real-timers.ts";
import { messageOf, missingCodeOf, quotaText } from "../system-errors.ts";
import { heldByText } from "./lock-holder.ts";

/** How SQLite's result codes and Node's errno codes begin, by kind. All others are "failed". */
const kinds: readonly (readonly [RegExp, StoreFailureKind])[] = [
  [/^SQLITE_(BUSY|LOCKED)/, "unavailable"],
  // SQLite reports a shared memory file that cannot grow as an I/O error.
  [/^SQLITE_IOERR_SHM(OPEN|SIZE)/, "full"],
  [/^(SQLITE_FULL|ENOSPC|EDQUOT|EMFILE|ENFILE)/, "full"],
  [/^(SQLITE_(READONLY|PERM|CANTOPEN)|EROFS|EACCES|EPERM)/, "read_only"],
  [/^SQLITE_(CORRUPT|NOTADB)/, "corrupt"],
];

/** More descriptors than a thread and its database need together. */
const spareDescriptors = 16;

/** EMFILE or ENFILE if this process can open hardly any more files now. */
export function descriptorShortage(): string | undefined {
  const opened: number[] = [];
  try {
    while (opened.length < spareDescriptors) opened.push(openSync("/dev/null", "r"));
    return undefined;
  } catch (error) {
    return /^E[MN]FILE$/.exec(codeOf(error))?.[0];
  } finally {
    for (const fd of opened) closeSync(fd);
  }
}

/** More than SQLite writes at once, since it may have freed some space after its failure. */
const quotaProbeBytes = 1024 * 1024;

/** True if a quota refuses a new file in the directory. `statfs` does not show most quotas. */
function isAtQuota(directory: string): boolean {
  const probe = path.join(directory, `.lockd-quota-${crypto.randomUUID()}`);
  // Zeros would take no space on a file system that compresses.
  const filler = process.getBuiltinModule("node:crypto").randomBytes(quotaProbeBytes);
  try {
    writeFileSync(probe, filler, { flag: "wx", mode: 0o600 });
    return false;
  } catch (error) {
    return codeOf(error) === "EDQUOT";
  } finally {
    orUndefined(() => rmSync(probe));
  }
}

/** The error's code text, empty when it has none. */
export function codeOf(error: unknown): string {
  const code = (error as { code?: unknown } | undefined)?.code;
  return typeof code === "string" ? (missingCodeOf(error) ?? code) : "";
}

/** Another connection holds a lock of the database `file`. */
class DatabaseLocked extends StoreFailure {
  readonly file: string;

  constructor(file: string, message: string, cause: unknown) {
    super("unavailable", message, { cause });
    this.file = file;
  }
}

/**
 * Converts an SQLite or file system error to a `StoreFailure`; `what` names the file or store.
 * @param directory holds SQLite's files; needed unless `what` is one of them
 */
export function storeFailureOf(error: unknown, what: string, directory?: string): StoreFailure {
  if (error instanceof StoreFailure) return error;
  const code = codeOf(error);
  const kind = kinds.find(([codes]) => codes.test(code))?.[1] ?? "failed";
  const reason = messageOf(error);
  // Neither SQLite nor the loader of its native code has a code for why a file did not open.
  let shortage = /^(SQLITE_CANTOPEN|ERR_DLOPEN_FAILED)/.test(code) && descriptorShortage();
  // SQLite reports only ENOSPC as a full disk, and a quota like a device that has failed.
  const mayBeQuota = !shortage && /^SQLITE_(CANTOPEN|IOERR_(WRITE|SHM(OPEN|SIZE)))/.test(code);
  if (mayBeQuota && isAtQuota(directory ?? path.dirname(what))) shortage = quotaText;
  if (shortage)
    return new StoreFailure("full", `${what}: ${shortage}: ${reason}`, { cause: error });
  // better-sqlite3 loads its native code with the first database, and a bundled copy cannot find
  // it.
  const isBundled = code === "MODULE_NOT_FOUND";
  const message = isBundled ? `${bundledAdvice} (${reason.split("\n")[0]})` : `${what}: ${reason}`;
  if (kind === "unavailable") return new DatabaseLocked(what, message, error);
  return new StoreFailure(kind, message, { cause: error });
}

/** Runs synchronous `work` on the file `what`. @throws StoreFailure for all its errors */
export function onFile<T>(what: string, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw storeFailureOf(error, what);
  }
}

/** For `catch`: rethrows an error of the file `what` as a `StoreFailure`. */
export function failureOfFile(what: string): (error: unknown) => never {
  return (error) => {
    throw storeFailureOf(error, what);
  };
}

/** For `catch`: turns errors with these codes into undefined. */
export function unless(...codes: readonly string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
  };
}

const bundledAdvice =
  "better-sqlite3 cannot be loaded; " +
  "install lockd beside the program, and let a bundler leave it out";

/** How long a call is retried while the database is busy. */
export const busyMsMax = 10_000;

/** Bounds of the backoff between those retries, before jitter. */
const busyPauseMsMin = 1;
const busyPauseMsMax = 40;

/**
 * Retries `run` while the database is busy. SQLite's own busy timeout would block the event loop,
 * and does not cover some locks (the switch to WAL, the last close).
 *
 * `shouldRetry` decides whether other failures are retried, given the time since the first attempt.
 */
export async function retryWhileBusy<T>(
  run: () => T | Promise<T>,
  shouldRetry: (failure: StoreFailure, elapsedMs: number) => boolean | Promise<boolean> = () =>
    false,
): Promise<T> {
  const startedAt = performance.now();
  for (let pauseMs = busyPauseMsMin; ; pauseMs = Math.min(pauseMs * 2, busyPauseMsMax)) {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof StoreFailure)) throw error;
      const elapsedMs = performance.now() - startedAt;
      const busy = error.kind === "unavailable" && elapsedMs < busyMsMax;
      if (!busy && !(await shouldRetry(error, elapsedMs))) throw withHolder(error);
    }
    await sleep(pauseMs * (0.5 + Math.random() / 2));
  }
}

/** Only for the last attempt: reading the system's list of locks can take milliseconds. */
function withHolder(error: StoreFailure): StoreFailure {
  if (!(error instanceof DatabaseLocked)) return error;
  return new StoreFailure(error.kind, error.message + heldByText(error.file), {
    cause: error.cause,
  });
}
