/**
 * One caller's wait in a queue, until it is served, aborted or late.
 *
 * A caller can give up while its grant is being written, by its own attempt or by the write that
 * frees the key. The grant is then withdrawn. So a caller that has gone never holds the key, unless
 * it has an idempotency key with which it can come back for the lease.
 */
import { LockdApiError } from "../../../api/errors.ts";
import type { LockdCall } from "../../../api/lockd.ts";
import { withDetails } from "../../../api/with-details.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { WaitTarget } from "../../../ports/waiter-registry.ts";
import type { HeldByOther } from "./grant.ts";
import type { Ahead, Blocked, Waiter, WaitQueues } from "./wait-queues.ts";

export interface WaitRequest<Won> extends WaitTarget, Pick<Waiter, "owner" | "keyHash" | "txnId"> {
  /** undefined: for ever. */
  readonly waitMs: number | undefined;
  /** The holder, if the caller has just seen one. */
  readonly seen?: HeldByOther | undefined;
  attempt(ahead: Ahead): Promise<Won | Blocked>;
  readonly handOver?: Waiter["handOver"];
  /** Called as the caller leaves the queue with what it has won. */
  onServed?(won: Won, waiter: Waiter): void;
  /** Ends what the caller has won after it had gone; without `won`, what `handOver` has granted. */
  withdraw(won?: Won): Promise<void>;
}

const nobodyAhead: Ahead = () => 0;

function isBlocked(result: { readonly kind: string }): result is Blocked {
  return result.kind === "held" || result.kind === "yielded";
}

/** The store may hold a lease of which the failed attempt could not learn. */
function afterHandOver(error: unknown): unknown {
  const isUnread = error instanceof LockdApiError && error.code === "store_unavailable";
  return isUnread ? withDetails(error, { outcomeUnknown: true }) : error;
}

/**
 * @returns what the caller has won, or what blocked it when its time was over
 * @throws the signal's reason, overloaded, shutdown_draining, what an attempt throws
 */
export async function wait<Won extends { readonly kind: string }>(
  deps: {
    readonly clock: Clock;
    readonly waitQueues: () => WaitQueues;
    readonly refuseWhenDraining: (txnId?: string) => void;
  },
  request: WaitRequest<Won>,
  call: LockdCall,
): Promise<Won | Blocked> {
  const { name, slots, owner, keyHash, txnId, waitMs } = request;
  // A drain that began during the first attempt has failed only those who waited by then.
  deps.refuseWhenDraining(txnId);
  const waitQueues = deps.waitQueues();
  const signal = call.waitSignal ?? call.signal;
  signal?.throwIfAborted();
  const leavePool = waitQueues.permits.take({ caller: call.caller });
  const { promise, resolve, reject } = Promise.withResolvers<Won | Blocked>();
  let isTrying = false;
  let isLate = false;
  const waiter: Waiter = {
    name,
    slots,
    owner,
    keyHash,
    txnId,
    reject,
    gone: false,
    isHanded: false,
    ticket: 0,
    sinceUnixMs: deps.clock.wallMs(),
    attempt: async (ahead) => {
      try {
        isTrying = true;
        const result = await request.attempt(ahead);
        isTrying = false;
        if (isBlocked(result)) {
          if (isLate && !waiter.gone) late(result.kind === "held" ? result : undefined);
          return result;
        }
        if (waiter.gone) await request.withdraw(result);
        else resolve(result);
      } catch (error) {
        reject(waiter.isHanded ? afterHandOver(error) : error);
      }
      return undefined;
    },
    handOver: (freeing, ahead) => {
      const granted = request.handOver?.(freeing, ahead);
      waiter.isHanded ||= granted !== undefined;
      return granted;
    },
  };
  const leave = (): void => {
    waiter.gone = true;
    waitQueues.leave(waiter);
  };
  const onAbort = (): void => {
    leave();
    reject(signal?.reason);
  };
  const late = (held: HeldByOther | undefined): void => {
    isLate = true;
    // The running attempt may get a grant that cannot be withdrawn, or learn who the holder is.
    if (isTrying && (keyHash !== undefined || held === undefined)) return;
    leave();
    // Like a caller that does not wait, one whose time is over takes a key that is free.
    const isHeld = held !== undefined && (isTrying || !waiter.isHanded);
    resolve(isHeld ? held : request.attempt(nobodyAhead));
  };
  signal?.addEventListener("abort", onAbort, { once: true });
  const onDeadline = (): void => late(waitQueues.lastHeld(request));
  const deadline = waitMs === undefined ? undefined : deps.clock.schedule(waitMs, onDeadline);
  let result: Won | Blocked | undefined;
  try {
    waitQueues.join(waiter, request.seen);
    result = await promise;
    return result;
  } finally {
    if (result !== undefined && !isBlocked(result)) request.onServed?.(result, waiter);
    else if (waiter.isHanded) request.withdraw().catch(() => {});
    leavePool();
    deadline?.cancel();
    signal?.removeEventListener("abort", onAbort);
  }
}
