/**
 * A semaphore that lets the commands of one machine open a shared log a few at a time, in the order
 * of their arrival. While a command has the log open it reads every frame of all others, and a
 * machine that does so for fifty commands has no time left to write. A command that has waited here
 * reads a checkpoint instead.
 *
 * The wait queue is a directory with an empty file for each command. It can only delay a command:
 * if anything goes wrong with it, the command goes ahead, and the log's own rules decide who
 * writes.
 */
import { randomUUID } from "node:crypto";
import { lstatSync, lutimesSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { pause } from "../../../platform/pause.ts";
import type { LogUrl } from "../../../storage/store-url.ts";

/** Permits for each core. Most commands that hold one are waiting for the store. */
export const permitsPerCore = 3;

/** A waiting command polls again after this long for each permit that it still waits for. */
const pollMsPerPermit = 25;
const pollMsMax = 500;

/** A file that was not touched for this long belongs to a command that died or is paused. */
const deadMs = 2_000;

/** A wait of this length shows a crowded store. */
const crowdedMs = 3_000;

/** After this long a command goes ahead without a permit. Fifty take 25 s on two cores. */
const waitMsMax = 30_000;

/** A permit is released when its command stops using the log, or has held it for too long. */
const idleMs = 300;
const permitMsMax = 3_000;
const checkEveryMs = 100;

/** Store, time of arrival and a random id. Nothing else in the directory is ever deleted. */
const queuedName = /^[0-9a-f]+-[0-9]+-[0-9a-f-]+$/;

interface WaitQueue {
  /** One directory serves all stores, so that no store leaves one behind. */
  readonly directory: string;
  readonly store: string;
}

interface PermitDependencies {
  readonly queue: WaitQueue | undefined;
  readonly clock: ClientClock;
  /** Ends the wait. */
  readonly signal: AbortSignal;
}

interface OpenLog {
  readonly ended: AbortSignal;
  status(): { readonly behindMs: number };
}

/** The wait queue in the user's cache directory; undefined if there is none. Never fails. */
export async function waitQueueOf(
  url: LogUrl,
  env: NodeJS.ProcessEnv,
): Promise<WaitQueue | undefined> {
  const [{ storeDirectory }, { cacheRoot }, { makeDirectory }] = await Promise.all([
    import("../storage/log/cache/cache-layout.ts"),
    import("../../../platform/files/cache-directory.ts"),
    import("../../../platform/files/make-directory.ts"),
  ]);
  const root = cacheRoot(env);
  if (root === undefined) return undefined;
  const directory = path.join(root, "turns");
  await makeDirectory(directory, 0o700).catch(() => {});
  return { directory, store: path.basename(storeDirectory(root, url)) };
}

/** Calls `open` once this command has a permit. @throws what `open` throws */
export async function openWithPermit<Result extends { readonly log: OpenLog | undefined }>(
  { queue, clock, signal }: PermitDependencies,
  open: (isCrowded: boolean) => Promise<Result>,
): Promise<Result> {
  if (queue === undefined) return await open(false);
  const permit = new Permit(queue, clock);
  const waitedMs = await permit.acquire(signal);
  try {
    const opened = await open(waitedMs >= crowdedMs);
    permit.releaseWith(opened.log);
    return opened;
  } catch (error) {
    permit.release();
    throw error;
  }
}

class Permit {
  readonly #directory: string;
  readonly #store: string;
  readonly #clock: ClientClock;
  readonly #name: string;
  #log: OpenLog | undefined;
  #timer: { cancel(): void } | undefined;

  constructor({ directory, store }: WaitQueue, clock: ClientClock) {
    this.#directory = directory;
    this.#store = store;
    this.#clock = clock;
    this.#name = `${store}-${Math.floor(clock.wallMs())}-${randomUUID()}`;
  }

  /** Waits for the permit; never fails. @returns the milliseconds waited */
  async acquire(signal: AbortSignal): Promise<number> {
    const clock = this.#clock;
    const startedMs = clock.monotonicMs();
    orUndefined(() => this.#removeDead(readdirSync(this.#directory)));
    while (!signal.aborted && clock.monotonicMs() - startedMs < waitMsMax) {
      this.#touch();
      const permits = orUndefined(() => this.#permitsToWait()) ?? 0;
      if (permits <= 0) break;
      await pause(clock, Math.min(permits * pollMsPerPermit, pollMsMax), signal).catch(() => {});
    }
    this.#hold(clock.monotonicMs() + permitMsMax);
    return clock.monotonicMs() - startedMs;
  }

  /** Releases the permit when the log is closed or no longer used. */
  releaseWith(log: OpenLog | undefined): void {
    this.#log = log;
    log?.ended.addEventListener("abort", () => this.release());
  }

  release(): void {
    this.#timer?.cancel();
    this.#remove(this.#name);
  }

  #hold(untilMs: number): void {
    this.#timer = this.#clock.schedule(checkEveryMs, () => {
      const isIdle = (this.#log?.status().behindMs ?? 0) >= idleMs;
      if (isIdle || this.#clock.monotonicMs() >= untilMs) return this.release();
      this.#touch();
      this.#hold(untilMs);
    });
  }

  /** Only the head of the queue is checked for dead commands; the others reach it in time. */
  #permitsToWait(): number {
    const atOnce = permitsPerCore * availableParallelism();
    const isAhead = (name: string): boolean => name.startsWith(this.#store) && name < this.#name;
    const ahead = readdirSync(this.#directory).filter(isAhead).sort();
    return ahead.length - this.#removeDead(ahead.slice(0, atOnce)) - atOnce + 1;
  }

  /** @returns how many files were removed */
  #removeDead(names: readonly string[]): number {
    const dead = names.filter((name) => queuedName.test(name) && this.#isDead(name));
    for (const name of dead) this.#remove(name);
    return dead.length;
  }

  #isDead(name: string): boolean {
    const found = lstatSync(path.join(this.#directory, name), { throwIfNoEntry: false });
    // The clock may have been set back since.
    return found === undefined || Math.abs(this.#clock.wallMs() - found.mtimeMs) > deadMs;
  }

  /** Also recreates the file, if other commands have removed it as dead. */
  #touch(): void {
    const file = path.join(this.#directory, this.#name);
    const now = new Date(this.#clock.wallMs());
    orUndefined(() => writeFileSync(file, "", { flag: "wx", mode: 0o600 }));
    orUndefined(() => lutimesSync(file, now, now));
  }

  #remove(name: string): void {
    orUndefined(() => rmSync(path.join(this.#directory, name)));
  }
}
