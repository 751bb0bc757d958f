/**
 * Commands on one machine open a shared log a few at a time, in the order in which they came. While
 * a command has the log open it reads every frame of all others, and a machine that does so fifty
 * times over has no time left to write. One that has waited here reads a checkpoint instead.
 *
 * The queue is a directory with an empty file for each command. It only ever delays: whatever goes
 * wrong with it, the command goes ahead, and the log's own rules decide who writes.
 */
import { randomUUID } from "node:crypto";
import { lstatSync, lutimesSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { pause } from "../../../platform/pause.ts";
import type { LogUrl } from "../../../storage/store-url.ts";

/** Commands that have their turn at once, for each core: most of them wait for the store. */
export const turnsPerCore = 3;

/** A waiting command looks again after this long for each turn that has to end before its own. */
const lookMsPerTurn = 25;
const lookMsMax = 500;

/** A file that was not touched for this long is that of a command that died or stands still. */
const deadMs = 2_000;

/** A wait of this length shows a crowded store. */
const crowdedMs = 3_000;

/** After this long a command goes ahead, whoever is before it. Fifty take 25 s on two cores. */
const waitMsMax = 30_000;

/** A turn ends when its command leaves the log alone for a while, or has had it for too long. */
const idleMs = 300;
const turnMsMax = 3_000;
const checkEveryMs = 100;

/** Store, time of arrival and a random id. Nothing else in the directory is ever deleted. */
const queuedName = /^[0-9a-f]+-[0-9]+-[0-9a-f-]+$/;

interface Queue {
  /** The same for all stores, so that none leaves anything behind. */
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

/** Lies in the user's cache; undefined if there is none. Never fails. */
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

/** Calls `open` when it is this command's turn. @throws what `open` throws */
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

  /** Never fails. @returns the time that it has waited */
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

  /** Ends the turn when the log is closed or left alone. */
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

  /** Checks only the head of the queue for life: a dead command further back will get there. */
  #turnsToWait(): number {
    const atOnce = turnsPerCore * availableParallelism();
    const isAhead = (name: string): boolean => name.startsWith(this.#store) && name < this.#name;
    const ahead = readdirSync(this.#directory).filter(isAhead).sort();
    return ahead.length - this.#removeDead(ahead.slice(0, atOnce)) - atOnce + 1;
  }

  /** @returns how many there were */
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

  /** Also makes the file again, if others have taken this command for dead. */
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
