/**
 * Shared memory in which the main thread offers leases to the extending thread. Most handlers end
 * long before their lease needs an extension. They withdraw their offer, and the thread never sees
 * it. The thread takes only offers that remain, which works even if the main thread is blocked.
 *
 * A slot consists of a 32-bit word, which is the id of its offer or 0, and the offer's text. The
 * thread that swaps the id for 0 owns the offer.
 */
import { setTimeout as sleep } from "node:timers/promises";

const slotCount = 256;

/** Room for the ids of a delivery, with the longest names. */
const slotBytes = 1024;

/** An offer is taken when it has remained for one to two times this long. */
const pollMs = 40;

/** The thread loads its program when an offer has remained for one to two times this long. */
export const neededPollMs = 1_000;

/**
 * The words: each slot's id, each slot's length, a count of offers to wake the thread, and whether
 * the thread's program is needed.
 */
const lengthsAt = slotCount;
const countAt = 2 * slotCount;
const neededAt = countAt + 1;
const textsAt = (neededAt + 1) * Int32Array.BYTES_PER_ELEMENT;

export class ExtensionOffers {
  readonly memory: SharedArrayBuffer;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #texts: Buffer;
  readonly #free = Array.from({ length: slotCount }, (_none, slot) => slot);

  constructor(memory = new SharedArrayBuffer(textsAt + slotCount * slotBytes)) {
    this.memory = memory;
    this.#words = new Int32Array(memory, 0, neededAt + 1);
    this.#texts = Buffer.from(memory, textsAt);
  }

  /**
   * On the main thread. Returns a function that must be called once, and is true if it withdrew the
   * offer before it was taken; undefined if there is no room.
   */
  offer(text: string): (() => boolean) | undefined {
    const slot = Buffer.byteLength(text) > slotBytes ? undefined : this.#free.pop();
    if (slot === undefined) return undefined;
    const words = this.#words;
    // Odd, and so never 0, also when the count wraps around.
    const id = Atomics.load(words, countAt) | 1;
    words[lengthsAt + slot] = this.#texts.write(text, slot * slotBytes);
    Atomics.store(words, slot, id);
    Atomics.add(words, countAt, 2);
    Atomics.notify(words, countAt);
    return () => {
      this.#free.push(slot);
      return Atomics.compareExchange(words, slot, id, 0) === id;
    };
  }

  /** Ends `untilNeeded`, also if that is called later. */
  markNeeded(): void {
    if (Atomics.exchange(this.#words, neededAt, 1) === 0) Atomics.notify(this.#words, neededAt);
  }

  /** On the extending thread: waits for `markNeeded`, or for an offer that remains. Takes none. */
  async untilNeeded(): Promise<void> {
    let seen = new Int32Array(slotCount);
    const timer = setInterval(() => {
      const ids = seen.map((_id, slot) => Atomics.load(this.#words, slot));
      if (ids.some((id, slot) => id !== 0 && id === seen[slot])) this.markNeeded();
      seen = ids;
    }, neededPollMs);
    await Atomics.waitAsync(this.#words, neededAt, 0).value;
    clearInterval(timer);
  }

  /**
   * On the extending thread: calls `take` with each offer that is not withdrawn in time. Never
   * ends.
   */
  async takeAll(take: (text: string) => void): Promise<never> {
    const words = this.#words;
    const seen = new Int32Array(slotCount);
    for (;;) {
      const count = Atomics.load(words, countAt);
      for (let slot = 0; slot < slotCount; slot += 1) {
        const id = Atomics.load(words, slot);
        if (id !== 0 && id === seen[slot]) {
          // Read first: once the id is gone, the slot may be used again.
          const from = slot * slotBytes;
          const text = this.#texts.toString("utf8", from, from + (words[lengthsAt + slot] ?? 0));
          if (Atomics.compareExchange(words, slot, id, 0) === id) take(text);
        }
        seen[slot] = id;
      }
      if (seen.every((id) => id === 0)) await Atomics.waitAsync(words, countAt, count).value;
      await sleep(pollMs);
    }
  }
}
