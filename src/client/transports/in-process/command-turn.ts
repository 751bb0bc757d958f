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
export const turnsPerCore = 3;

/** A waiting command polls again after this long for each permit that it still waits for. */
const lookMsPerTurn = 25;
const lookMsMax = 500;

/** A file that was not touched for this long belongs to a command that died or is paused. */
const deadMs = 2_000;

/** A wait of this length shows a crowded store. */
const crowdedMs = 3_000;

/** After this long a command goes ahead without a permit. Fifty take 25 s on two cores. */
const waitMsMax = 30_000;

/** A permit is released when its command stops using the log, or has held it for too long. */
const idleMs = 300;
const turnMsMax = 3_000;
const checkEveryMs = 100;

/** Store, time of arrival and a random id. Nothing else in the directory is ever deleted. */
const queuedName = /^[0-9a-f]+-[0-9]+-[0-9a-f-]+$/;

interface Queue {
  /** One directory serves all stores, so that no store leaves one behind. */
  readonly directory: string;
  readonly store: string;
}

interface TurnParts {
  readonly queue: Queue | undefined;
  readonly clock: ClientClock;
  /** Ends the wait. */
  readonly signal: AbortSignal;
}

interface UsedLog {
  readonly ended: AbortSignal;
  status(): { readonly behindMs: number };
}

/** The wait queue in the user's cache directory; undefined if there is none. Never fails. */
export async function queueOf(url: LogUrl, env: NodeJS.ProcessEnv): Promise<Queue | undefined> {
  const [{ cacheRoot, storeDirectory }, { makeDirectory }] = await Promise.all([
    import("../../../storage/log/cache/cache-place.ts"),
    import("../../../storage/make-directory.ts"),
  ]);
  const root = cacheRoot(env);
  if (root === undefined) return undefined;
  const directory = path.join(root, "turns");
  orUndefined(() => makeDirectory(directory, 0o700));
  return { directory, store: path.basename(storeDirectory(root, url)) };
}

/** Calls `open` once this command has a permit. @throws what `open` throws */
export async function openInTurn<Opened extends { readonly log: UsedLog | undefined }>(
  { queue, clock, signal }: TurnParts,
  open: (isCrowded: boolean) => Promise<Opened>,
): Promise<Opened> {
  if (queue === undefined) return await open(false);
  const turn = new Turn(queue, clock);
  const waitedMs = await turn.take(signal);
  try {
    const opened = await open(waitedMs >= crowdedMs);
    turn.endWith(opened.log);
    return opened;
  } catch (error) {
    turn.end();
    throw error;
  }
}

class Turn {
  readonly #directory: string;
  readonly #store: string;
  readonly #clock: ClientClock;
  readonly #name: string;
  #log: UsedLog | undefined;
  #timer: { cancel(): void } | undefined;

  constructor({ directory, store }: Queue, clock: ClientClock) {
    this.#directory = directory;
    this.#store = store;
    this.#clock = clock;
    this.#name = `${store}-${Math.floor(clock.wallMs())}-${randomUUID()}`;
  }

  /** Waits for the permit; never fails. @returns the milliseconds waited */
  async take(signal: AbortSignal): Promise<number> {
    const clock = this.#clock;
    const beganMs = clock.monotonicMs();
    orUndefined(() => this.#removeDead(readdirSync(this.#directory)));
    while (!signal.aborted && clock.monotonicMs() - beganMs < waitMsMax) {
      this.#touch();
      const turns = orUndefined(() => this.#turnsToWait()) ?? 0;
      if (turns <= 0) break;
      await pause(clock, Math.min(turns * lookMsPerTurn, lookMsMax), signal).catch(() => {});
    }
    this.#hold(clock.monotonicMs() + turnMsMax);
    return clock.monotonicMs() - beganMs;
  }

  /** Releases the permit when the log is closed or no longer used. */
  endWith(log: UsedLog | undefined): void {
    this.#log = log;
    log?.ended.addEventListener("abort", () => this.end());
  }

  end(): void {
    this.#timer?.cancel();
    this.#remove(this.#name);
  }

  #hold(untilMs: number): void {
    this.#timer = this.#clock.schedule(checkEveryMs, () => {
      const isIdle = (this.#log?.status().behindMs ?? 0) >= idleMs;
      if (isIdle || this.#clock.monotonicMs() >= untilMs) return this.end();
      this.#touch();
      this.#hold(untilMs);
    });
  }

  /** Only the head of the queue is checked for dead commands; the others reach it in time. */
  #turnsToWait(): number {
    const atOnce = turnsPerCore * availableParallelism();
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
