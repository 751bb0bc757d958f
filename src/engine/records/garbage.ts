/**
 * Deletes state and attachment objects that no record references any more. The delay lets readers
 * that just read the old record still open them. Losing the queue in a crash is harmless: the
 * sweeper finds the leftovers.
 */
import { pause } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";

/** Milliseconds a superseded content object stays readable before it is deleted. */
export const garbageDelayMs = 1_000;

/** Milliseconds. Shortest pause between two rounds of deletions. */
const garbagePauseMsMin = 1;

/** Superseded objects waiting for deletion; beyond it they are left to the sweeper. */
const garbageQueueMax = 10_000;

/** Deletes objects that no record references any more, after a short delay. */
export type Discard = (objects: readonly string[]) => void;

export class GarbageCollector {
  readonly #ports: Pick<EnginePorts, "store" | "clock" | "telemetry">;
  readonly #queue: { readonly name: string; readonly dueMs: number }[] = [];
  /** Aborted on close, to delete the rest without delay. */
  readonly #closing = new AbortController();
  #running: Promise<void> | undefined;

  constructor(ports: Pick<EnginePorts, "store" | "clock" | "telemetry">) {
    this.#ports = ports;
  }

  discard(names: readonly string[]): void {
    const dueMs = this.#ports.clock.monotonicMs() + garbageDelayMs;
    for (const name of names) {
      if (this.#queue.length < garbageQueueMax) this.#queue.push({ name, dueMs });
    }
    this.#running ??= this.#deleteAll();
  }

  /** Deletes everything that is queued without further delay. Called on close. */
  async flush(): Promise<void> {
    this.#closing.abort();
    await this.#running;
  }

  async #deleteAll(): Promise<void> {
    const { clock } = this.#ports;
    const { signal } = this.#closing;
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const leftMs = first.dueMs - clock.monotonicMs();
      if (leftMs > 0 && !signal.aborted) {
        // A timer may fire slightly early; the minimum pause prevents a busy loop.
        await pause(clock, Math.max(garbagePauseMsMin, leftMs), signal);
        continue;
      }
      this.#queue.shift();
      await this.#delete(first.name);
    }
    this.#running = undefined;
  }

  async #delete(name: string): Promise<void> {
    const { store, telemetry } = this.#ports;
    try {
      await store.deleteStream(name);
    } catch (error) {
      // Left for the sweeper.
      const fields = { object: name, error: String(error) };
      telemetry.debug("storage.backend.core", "garbage.delete_failed", fields);
    }
  }
}

/**
 * Runs `write`, which may store a reference to `object`, and discards the object if it did not.
 * After an unknown outcome the reference may exist, so the object is left to the sweeper.
 */
export function writeOrDiscard<Result>(
  { discard }: { readonly discard: Discard },
  object: string | undefined,
  write: () => Promise<Result>,
  isUsed: (result: Result) => boolean,
): Promise<Result> {
  // Small states are inline and have no object: spare the usual call an extra promise.
  return object === undefined ? write() : writeThenCheck(write, isUsed, () => discard([object]));
}

async function writeThenCheck<Result>(
  write: () => Promise<Result>,
  isUsed: (result: Result) => boolean,
  discard: () => void,
): Promise<Result> {
  let isReferenced = false;
  try {
    const result = await write();
    isReferenced = isUsed(result);
    return result;
  } catch (error) {
    isReferenced = (error as { outcomeUnknown?: unknown } | undefined)?.outcomeUnknown === true;
    throw error;
  } finally {
    if (!isReferenced) discard();
  }
}
