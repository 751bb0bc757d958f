/**
 * Tells a client's clean-up from its other calls. The release or nack after a failed call must not
 * outlast the outage and then take effect: it would commit half of a block, or cost a job an
 * attempt. A call *follows a failure* if another one has failed since a server last responded.
 */
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { restartMsMax } from "../calls/holder-calls.ts";

/** Calls that only give something back wait this long, from the first call that has waited. */
const givingBackMsMax = 2 * restartMsMax;

/** A call that has failed sooner, such as a health check, has not waited. */
const waitedMsMin = restartMsMax / 2;

/** For an exception to get from one clean-up to the next, through a `finally` with some I/O. */
const unwindingMsMax = 100;

/** The failure that a call follows. */
export interface PrecedingFailure {
  /** False if the failed call may only have been slow. */
  readonly isOutage: boolean;
  /** True if the server is back, but only because the program's clean-up has waited for it. */
  isOutlasted(): boolean;
  /** How long a call that only gives something back may still wait. */
  leftMs(): number;
  /** Call it when a clean-up has ended, so that the next one follows the failure too. */
  handOn(): void;
}

export interface FailedCall {
  /** Since when its attempts have found no server. */
  readonly sinceMs: number;
  /** True if each was refused. A call that is only too slow for the owner also tries a standby. */
  readonly isRefused?: boolean;
  /** Only what the failure itself sets off follows it: the calls before the next timer. */
  readonly isBrief?: boolean;
}

export class RecentFailures {
  /** When a call last failed because each of its attempts was refused. */
  refusedAtMs = -Infinity;
  readonly #clock: ClientClock;
  /** Attempts that have found no server, and the first since a server last responded. */
  #misses = 0;
  #missedAtMs: number | undefined;
  /** Set from a failed call until a server responds. */
  #givingBackEndsMs: number | undefined;
  #isOutage = false;
  #forgetting: { cancel(): void } | undefined;
  #failedAtMs = -Infinity;
  /** The end of a clean-up that has outlasted the outage, until the program goes on. */
  #outlastedAtMs = -Infinity;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /** An attempt has found no server. Its call may still succeed. */
  noteMiss(): void {
    this.#misses += 1;
    this.#missedAtMs ??= this.#clock.monotonicMs();
  }

  /** A call has failed its program. That does not count if a server has responded since a miss. */
  noteFailure({ sinceMs, isRefused = false, isBrief = false }: FailedCall): void {
    if (this.#missedAtMs === undefined) return;
    const earlierEndsMs = this.#limitOfCallAt(sinceMs);
    this.#failedAtMs = this.#clock.monotonicMs();
    this.#isOutage ||= isRefused;
    if (isRefused) this.refusedAtMs = this.#failedAtMs;
    if (!isBrief) this.#forgetting?.cancel();
    else if (this.#givingBackEndsMs === undefined) {
      this.#forgetting = this.#clock.schedule(0, () => (this.#givingBackEndsMs = undefined));
    }
    const hasWaited = this.#failedAtMs - sinceMs >= waitedMsMin;
    const endsMs = hasWaited ? Math.max(sinceMs, this.#missedAtMs) + givingBackMsMax : Infinity;
    this.#givingBackEndsMs = Math.min(endsMs, earlierEndsMs);
  }

  /** Only waits in a row add up. After a pause, the client may be in another outage. */
  #limitOfCallAt(startedMs: number): number {
    const isInRow = startedMs - this.#failedAtMs < restartMsMax;
    return isInRow ? (this.#givingBackEndsMs ?? Infinity) : Infinity;
  }

  /** `startedMs` is when the program made the call, unless the library made it by itself. */
  noteResponse(startedMs = -Infinity): void {
    this.#isOutage = false;
    this.#missedAtMs = undefined;
    this.#givingBackEndsMs = undefined;
    if (startedMs >= this.#outlastedAtMs) this.#outlastedAtMs = -Infinity;
  }

  /** For a call that begins now. `usedAtMs`: when its holder last had a call that succeeded. */
  preceding(usedAtMs: number): PrecedingFailure | undefined {
    if (this.#failedAtMs === -Infinity) return undefined;
    const clock = this.#clock;
    const unwoundMs = clock.monotonicMs() - this.#outlastedAtMs;
    const isUnwinding = usedAtMs <= this.#failedAtMs && unwoundMs < unwindingMsMax;
    if (this.#givingBackEndsMs === undefined && !isUnwinding) return undefined;
    const endsMs = this.#limitOfCallAt(clock.monotonicMs());
    const misses = this.#misses;
    const isOutlasted = (): boolean =>
      this.#missedAtMs === undefined && (isUnwinding || this.#misses > misses);
    return {
      isOutage: this.#isOutage || isUnwinding,
      isOutlasted,
      leftMs: () => endsMs - clock.monotonicMs(),
      handOn: () => {
        // The time between clean-ups adds up, or a steady series of them would never get past it.
        if (isOutlasted())
          this.#outlastedAtMs = clock.monotonicMs() - (isUnwinding ? unwoundMs : 0);
      },
    };
  }
}

/** Undefined unless `lockd` calls servers. A client of a store takes it over, and never waits. */
export function failuresOf(lockd: object): RecentFailures | undefined {
  const failures = "recentFailures" in lockd && lockd.recentFailures;
  return failures instanceof RecentFailures ? failures : undefined;
}

/** Sends a rollback, a nack, or the release of an unchanged key. */
export function givingBack<T>(
  failure: PrecedingFailure | undefined,
  call: TransportCall,
  send: (call: TransportCall) => Promise<T>,
): Promise<T> {
  if (failure === undefined) return send(call);
  const leaseLeftMs = (): number => Math.min(call.leaseLeftMs?.() ?? 0, failure.leftMs());
  return send({ ...call, leaseLeftMs }).finally(failure.handOn);
}
