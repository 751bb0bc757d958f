/** A store's clock, persisted in the store so that each process continues from the last one. */
import type { Clock, ClockStep, Instant, MachineClock, Monotonic } from "../../ports/clock.ts";
import { listLimitMax, type Store, type VersionTag } from "../../ports/store.ts";
import { isMessageId, messagePrefix, timeOfMessageId } from "../queues/message.ts";
import {
  advanceReading,
  backMsMin,
  decodeStoreTime,
  encodeStoreTime,
  mayStepBack,
  type StoreTime,
  stepReading,
  storeTimeName,
} from "./readings.ts";

/** While the clock is in use, its reading is saved at this interval. */
const saveEveryMs = 60_000;

/** A wall clock that moved by more than this against the store's clock counts as set. */
const setMsMin = 2_000;

/** Max pages of messages examined when a store gets its first clock. */
const messagePagesMax = 100;

/** Attempts to save the reading when other processes save theirs first. */
const saveAttemptsMax = 3;

interface StoreClockOptions {
  readonly store: Store;
  readonly machine: MachineClock;
  /** Called with the size of the jump when the clock steps. */
  readonly onStep?: ((byMs: number) => void) | undefined;
}

/** The clock for an engine on this store. A shared log brings its own. */
export async function openClock(options: StoreClockOptions): Promise<Clock> {
  const { store, machine } = options;
  if (store.log === undefined) return StoreClock.open(options);
  // Only a directory can have been converted into a shared log.
  if (!store.label.startsWith("disk:")) return store.log.clock;
  const { inheritedClock } = await import("./inherited-clock.ts");
  return inheritedClock({ store, machine, log: store.log.clock });
}

export class StoreClock implements Clock {
  readonly #store: Store;
  readonly #machine: MachineClock;
  readonly #onStep: (byMs: number) => void;
  #time: StoreTime;
  /** What was last written, and its version. */
  #saved: Pick<StoreTime, "upMs" | "wallMs" | "storeMs">;
  #tag: VersionTag | undefined;

  private constructor(options: StoreClockOptions) {
    this.#store = options.store;
    this.#machine = options.machine;
    this.#onStep = options.onStep ?? (() => {});
    this.#time = advanceReading(undefined, this.#machine.read());
    this.#saved = this.#time;
  }

  /** Continues from the last saved reading. Works on a store that cannot be written, too. */
  static async open(options: StoreClockOptions): Promise<StoreClock> {
    const clock = new StoreClock(options);
    await clock.#resume();
    return clock;
  }

  wallMs(): Instant {
    const next = advanceReading(this.#time, this.#machine.read());
    const hasStepped = next.steps !== this.#time.steps;
    this.#time = next;
    if (hasStepped) this.#onStep(Math.round(next.steps.at(-1)?.byMs ?? 0));
    if (hasStepped || this.#isOutdated()) void this.#save();
    return Math.floor(next.storeMs) as Instant;
  }

  monotonicMs(): Monotonic {
    return this.#machine.monotonicMs();
  }

  get steps(): readonly ClockStep[] {
    return this.#time.steps;
  }

  schedule(delayMs: number, run: () => void, isUnasked?: boolean): ReturnType<Clock["schedule"]> {
    return this.#machine.schedule(delayMs, run, isUnasked);
  }

  async #resume(): Promise<void> {
    const last = await this.#read();
    if (last !== undefined) this.#time = advanceReading(last, this.#machine.read());
    else await this.#followMessages().catch(() => undefined);
    this.#saved = last ?? this.#time;
    const isSame = last?.boot === this.#time.boot && last.steps === this.#time.steps;
    if (!isSame || this.#isOutdated()) await this.#save();
    await this.#returnToWall().catch(() => undefined);
  }

  /**
   * Starts a store's first clock no earlier than its newest message. If messages were written by a
   * clock that was ahead, they would otherwise be late by that much.
   */
  async #followMessages(): Promise<void> {
    let newestMs = 0;
    let after: string | undefined;
    for (let page = 0; page < messagePagesMax; page += 1) {
      const { names, more } = await this.#store.list(messagePrefix, { after, limit: listLimitMax });
      const ids = names.map((name) => name.slice(name.lastIndexOf("/") + 1)).filter(isMessageId);
      newestMs = ids.reduce((most, id) => Math.max(most, timeOfMessageId(id)), newestMs);
      after = names.at(-1);
      if (!more) break;
    }
    const { storeMs } = this.#time;
    if (newestMs > storeMs + backMsMin) this.#time = { ...this.#time, storeMs: newestMs };
  }

  /** Undefined if no saved reading can be read; the wall clock is then used. */
  async #read(): Promise<StoreTime | undefined> {
    try {
      const stored = await this.#store.get(storeTimeName);
      this.#tag = stored?.tag;
      return stored === undefined ? undefined : decodeStoreTime(stored.bytes);
    } catch {
      return undefined;
    }
  }

  /** Saves the current reading. A failure only leaves the next process with an older one. */
  async #save(): Promise<boolean> {
    this.#saved = this.#time;
    try {
      for (let attempt = 0; attempt < saveAttemptsMax; attempt += 1) {
        const bytes = encodeStoreTime(this.#time);
        const when =
          this.#tag === undefined
            ? ({ kind: "absent" } as const)
            : ({ kind: "tag", tag: this.#tag } as const);
        const step = { kind: "put", name: storeTimeName, bytes, when } as const;
        const result = await this.#store.apply([step]);
        if (result.kind === "applied") {
          this.#tag = result.tags[0];
          return true;
        }
        const other = await this.#read();
        // Another process saved first, so continue from its reading.
        if (other !== undefined) this.#time = advanceReading(other, this.#machine.read());
      }
    } catch {
      // Tried again after a minute of use.
    }
    return false;
  }

  /** True after a minute, or if the wall clock was set: downtime is measured from its reading. */
  #isOutdated(): boolean {
    const { upMs, wallMs, storeMs } = this.#time;
    const saved = this.#saved;
    const setByMs = wallMs - storeMs - (saved.wallMs - saved.storeMs);
    return Math.abs(setByMs) > setMsMin || Math.abs(upMs - saved.upMs) > saveEveryMs;
  }

  /** Steps back to a wall clock that is behind, on opening an exclusive store only. */
  async #returnToWall(): Promise<void> {
    if (!this.#store.capabilities.exclusive) return;
    if (!(await mayStepBack(this.#store, this.#time.storeMs - this.#time.wallMs))) return;
    const before = this.#time;
    this.#time = stepReading(before, before.wallMs - before.storeMs);
    // Undo an unsaved step: the next process would not know it and would end leases early.
    if (!(await this.#save())) this.#time = advanceReading(before, this.#machine.read());
    else this.#onStep(Math.round(before.wallMs - before.storeMs));
  }
}
