/**
 * Waiting for a slot of a semaphore. The first waiter is told a free slot, and then acquires it
 * like any key. Nothing is written: the reservation only keeps the slot from other waiters for a
 * while, so a caller that is dead or frozen never holds one.
 */
import { failure } from "../../../api/errors.ts";
import { type SlotRequest, type SlotResult, slotsMax } from "../../../api/keys.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { entryValidMs } from "../../../ports/waiter-registry.ts";
import { absentRecord, type KeyRecord } from "../key-record.ts";
import { type AcquireDependencies, checkLikeAcquire } from "./acquire.ts";
import type { HeldByOther } from "./grant.ts";
import { runningLease } from "./lease-rules.ts";
import { type WaitRequest, wait } from "./wait.ts";
import { type Ahead, type Blocked, yielded } from "./wait-queues.ts";

/** How many slots are read together. */
const readBatchMax = 16;

interface Reserved extends SlotResult {
  readonly kind: "reserved";
}

export class SlotReservations {
  readonly #deps: AcquireDependencies;
  /** By record name, oldest first. A reservation is over once the slot's token has changed. */
  readonly #reservations = new Map<
    string,
    { readonly fencingToken: number; readonly untilMs: number }
  >();

  constructor(deps: AcquireDependencies) {
    this.#deps = deps;
  }

  /** @throws waiting, invalid_body, what the checks of an acquire throw, store errors */
  async awaitSlot({ slots, ...raw }: SlotRequest, call: LockdCall): Promise<SlotResult> {
    const deps = this.#deps;
    if (!Number.isInteger(slots) || slots < 1 || slots > slotsMax) {
      throw failure("invalid_body", `slots must be a whole number from 1 to ${slotsMax}`);
    }
    deps.refuseWhenDraining();
    const key = raw.key?.trim() && `${raw.key}/1`;
    const checked = await checkLikeAcquire(deps, { ...raw, key }, call);
    const { name, owner, waitMs, binding, namespace } = checked;
    const prefix = name.slice(0, -1);
    const waiting: WaitRequest<Reserved> = {
      name,
      slots,
      owner,
      waitMs,
      keyHash: binding?.keyHash,
      attempt: (ahead) => this.#reserve(prefix, slots, ahead),
      onServed: ({ slot }, waiter) =>
        deps.waitQueues().otherProcesses?.reserve(`${prefix}${slot}`, waiter),
      withdraw: async (won) => void this.#reservations.delete(`${prefix}${won?.slot}`),
    };
    const result = await wait(deps, waiting, call);
    if (result.kind === "reserved") return { slot: result.slot };
    throw failure("waiting", `none of the ${slots} slots of ${namespace}/${raw.key} is free`);
  }

  /** Reserves the lowest free slot that the older waiters of other processes leave over. */
  async #reserve(prefix: string, slots: number, ahead: Ahead): Promise<Reserved | Blocked> {
    const { keys } = this.#deps;
    let firstToEnd: HeldByOther | undefined;
    let isAnyFree = false;
    let passed = 0;
    for (let first = 1; first <= slots; first += readBatchMax) {
      const length = Math.min(readBatchMax, slots - first + 1);
      const reads = Array.from({ length }, (_, at) => keys.read(`${prefix}${first + at}`));
      for (const [at, record = absentRecord] of (await Promise.all(reads)).entries()) {
        const name = `${prefix}${first + at}`;
        const lease = runningLease(record, keys.nowMs());
        if (lease !== undefined) {
          const isSooner = lease.expiresAtMs < (firstToEnd?.lease.expiresAtMs ?? Infinity);
          if (isSooner) firstToEnd = { kind: "held", lease, record };
          continue;
        }
        isAnyFree = true;
        if (this.#isReserved(name, record) || passed++ < ahead()) continue;
        this.#remember(name, record);
        return { kind: "reserved", slot: first + at };
      }
    }
    return isAnyFree || firstToEnd === undefined ? yielded : firstToEnd;
  }

  #isReserved(name: string, { fencingToken }: KeyRecord): boolean {
    const reservation = this.#reservations.get(name);
    return (
      reservation?.fencingToken === fencingToken &&
      reservation.untilMs > this.#deps.clock.monotonicMs()
    );
  }

  #remember(name: string, { fencingToken }: KeyRecord): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [other, { untilMs }] of this.#reservations) {
      if (untilMs > nowMs) break;
      this.#reservations.delete(other);
    }
    this.#reservations.delete(name);
    this.#reservations.set(name, { fencingToken, untilMs: nowMs + entryValidMs });
  }
}
