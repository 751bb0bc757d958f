/**
 * The files by which the processes of a directory store show their waiters to each other.
 * `waiting/` has one file, an entry, for each process with waiters. An entry that is not rewritten
 * belongs to a process that was killed or stopped.
 */
import { constants } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { entryValidMs, type ListedWaiter } from "../../ports/waiter-registry.ts";

/** An older file is deleted by any process that reads the registry. */
export const leftoverMs = 60_000;

/** An entry or its draft. Nothing else in the directory is read or deleted. */
export const entryName = /^[0-9a-f-]{36}\.json(\.new)?$/;

/** A space that is appended to an entry wakes its process. */
export const wakeFlags = constants.O_WRONLY | constants.O_APPEND | constants.O_NOFOLLOW;

/**
 * The registry is read again after so many times the last reading's duration, within these bounds.
 */
const reread = { times: 20, msMin: 1, msMax: 100 };

interface Entry {
  readonly atMs: number;
  readonly waiters: readonly ListedWaiter[];
}

export interface WaitFilesOptions {
  /** The store's directory. */
  readonly root: string;
  readonly clock: Pick<Clock, "wallMs">;
  readonly random: Pick<Random, "uuid">;
  /** An encrypted store hides owners, so its waiters go by their process id. */
  readonly hidesOwners: boolean;
}

/** For how long a reading of the registry is used, from its start. */
export function readingKeptMs(tookMs: number): number {
  return Math.min(Math.max(tookMs * reread.times, reread.msMin), reread.msMax);
}

export function encodeEntry(
  provided: readonly ListedWaiter[],
  { clock, hidesOwners }: WaitFilesOptions,
): string {
  const owner = `process ${process.pid}`;
  const waiters = hidesOwners ? provided.map((waiter) => ({ ...waiter, owner })) : provided;
  return JSON.stringify({ atMs: clock.wallMs(), waiters } satisfies Entry);
}

/** Undefined for a file that a crash has left empty. */
export function decodeEntry(text: string): Entry | undefined {
  return orUndefined(() => JSON.parse(text) as Entry);
}

/** None for a draft, or for an entry that is too old. @throws if the entry is malformed */
export function waitersOf(file: string, entry: Entry | undefined, ageMs: number): ListedWaiter[] {
  const isValid = entry !== undefined && ageMs <= entryValidMs && file.endsWith(".json");
  return isValid ? entry.waiters.filter(isWaiter) : [];
}

function isWaiter({ name, owner, sinceUnixMs }: ListedWaiter): boolean {
  return typeof name === "string" && typeof owner === "string" && Number.isFinite(sinceUnixMs);
}
