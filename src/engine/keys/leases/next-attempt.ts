/**
 * When the blocked head of a wait queue tries again without a wake-up from its own process: at the
 * holder's expiry, at the next poll, or when another process notifies it.
 */
import { type ScheduledCall, unasked } from "../../../ports/clock.ts";
import type { EnginePorts } from "../../../ports/engine-ports.ts";
import type { Subscription } from "../../../ports/shared-log.ts";
import type { WaitTarget } from "../../../ports/waiter-registry.ts";
import { topics } from "../../topics.ts";
import type { HeldByOther } from "./grant.ts";

/** First and longest interval for polling a key that other processes may change. */
const waitPollMsMin = 50;
const waitPollMsMax = 1_000;

/** Growth factor and jitter (a fraction, both ways) of that interval. */
const waitPollGrowth = 1.5;
const waitPollJitter = 0.2;

/** Shortest interval for checking a lease that should have expired by now. */
const waitRetryMsMin = 2;

/** A waiter checks the key at least this often, even if nothing wakes it. */
const waitRecheckMs = 5_000;

/** How often a head that yields tries again. */
const yieldPollMs = 100;

type AttemptPorts = Pick<EnginePorts, "clock" | "random" | "store">;

export class NextAttempt {
  readonly #ports: AttemptPorts;
  readonly #target: WaitTarget;
  readonly #wake: () => void;
  #timer: ScheduledCall | undefined;
  #subscription: Subscription | undefined;
  #pollMs = waitPollMsMin;

  constructor(ports: AttemptPorts, target: WaitTarget, wake: () => void) {
    this.#ports = ports;
    this.#target = target;
    this.#wake = wake;
  }

  /** @param held undefined if the head has yielded a free key */
  schedule(held: HeldByOther | undefined): void {
    const { clock, store } = this.#ports;
    const { name, slots } = this.#target;
    // The caller waits for a release, not for the poll that finds the one of another client.
    const timers = store.capabilities.exclusive ? clock : unasked(clock);
    this.#timer = timers.schedule(this.#retryMs(held), this.#wake);
    this.#subscription ??= store.log?.notifications?.subscribe(
      slots === undefined ? topics.key(name) : topics.slots(name),
      this.#wake,
      waitPollMsMax,
    );
  }

  /** An attempt has begun. A notification during it still calls `wake`. */
  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** The head is done, and the next waiter begins without the delays that it has built up. */
  served(): void {
    this.#pollMs = waitPollMsMin;
    this.#subscription?.found();
  }

  close(): void {
    this.cancel();
    this.#subscription?.close();
  }

  #retryMs(held: HeldByOther | undefined): number {
    const { clock, random, store } = this.#ports;
    if (held === undefined) return yieldPollMs;
    const untilExpiryMs = held.lease.expiresAtMs - clock.wallMs();
    // The wall clock and the timer may run at different rates, so check early rather than late, but
    // keep a minimum interval. A lease that stays overdue is in doubt, and is checked ever less
    // often.
    const delayMs = Math.min(Math.max(waitRetryMsMin, Math.abs(untilExpiryMs)), waitRecheckMs);
    if (store.capabilities.exclusive) return delayMs;
    // Other processes may free the key without waking us, so poll.
    const pollMs = this.#pollMs * (1 + (random.fraction() * 2 - 1) * waitPollJitter);
    this.#pollMs = Math.min(this.#pollMs * waitPollGrowth, waitPollMsMax);
    return Math.min(delayMs, pollMs);
  }
}
