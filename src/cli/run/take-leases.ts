/** Waits for the keys of a run. */
import { failure } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { blockSecondsLeft } from "../../client/call-options.ts";
import { failureRetriesDefault } from "../../client/common-options.ts";
import { LeaseKeeper } from "../../client/lease-keeper.ts";
import { abortLater } from "../../platform/pause.ts";
import { explainingWait } from "../lease/waiting.ts";
import {
  type GrantedLease,
  LeaseSet,
  type LeaseTiming,
  type RunClock,
  renewShare,
  runTtlSecondsMin,
} from "./leases.ts";
import type { RunAcquire } from "./run-plan.ts";

interface TakingParts {
  readonly lockd: Lockd;
  readonly clock: RunClock;
  /** Sorted, to avoid deadlocks; all belong to one transaction. */
  readonly acquires: readonly RunAcquire[];
  readonly timing: LeaseTiming;
  /** Releases the leases granted so far when the command will not start. */
  readonly giveUp: (leases: LeaseSet) => Promise<unknown>;
  /** Ends the wait. */
  readonly signal: AbortSignal;
  /** When the wait began. */
  readonly startedAt: number;
  readonly failureRetries?: number | undefined;
  readonly sayWaiting: (text: string) => void;
}

/**
 * Waits for the leases, one after the other. When anything fails, those granted are released again.
 * @throws what acquire and keepAlive throw, the signal's reason, self_fenced
 */
export async function takeLeases(parts: TakingParts): Promise<LeaseSet> {
  const { lockd, signal, clock, timing } = parts;
  const leases = new LeaseSet(parts, timing);
  const lost = new AbortController();
  const calledOff = AbortSignal.any([abortLater(signal), lost.signal]);
  let keeper: LeaseKeeper | undefined;
  try {
    for (const { on, islandName, isMain, ...acquire } of parts.acquires) {
      // The wait limit applies to all keys together.
      const waitedMs = clock.nowMs() - parts.startedAt;
      const asked = {
        ...acquire,
        blockSeconds: blockSecondsLeft(acquire.blockSeconds ?? 0, waitedMs),
      };
      const there = on?.lockd ?? lockd;
      const taking = takeOne({ ...parts, lockd: there, signal: calledOff }, asked);
      const { lease, sentAt } = await explainingWait(taking, there, asked, parts.sayWaiting);
      if (on !== undefined) {
        // An island that finds the id too old grants the key in a transaction of its own.
        const { checkJoined } = await import("../../client/acquire.ts");
        await checkJoined(there, lease, acquire.txnId, {});
      }
      leases.add({ lease, sentAt, on });
      signal.throwIfAborted();
      // Renew the granted leases while waiting for the next one.
      keeper ??= new LeaseKeeper({
        clock,
        hold: leases.hold,
        what: "the lease",
        renewShare,
        // The deadline is checked before the command starts.
        isEndless: true,
        renew: (limitMs) => leases.renew(AbortSignal.timeout(limitMs)),
        lost: (error) => lost.abort(error),
      });
      keeper.start();
    }
    void keeper?.stop();
    await leases.judge(signal);
    const { ttlSeconds } = leases.timing;
    if (ttlSeconds >= runTtlSecondsMin) return leases;
    const short = `the server's lease lasts ${ttlSeconds}s, not ${timing.ttlSeconds}s`;
    throw failure("self_fenced", `${short}, which leaves no room to renew it (see its max-ttl)`);
  } catch (error) {
    void keeper?.stop();
    if (leases.leases.length > 0) await parts.giveUp(leases);
    throw error;
  }
}

async function takeOne(
  { lockd, clock, signal, failureRetries = failureRetriesDefault }: TakingParts,
  { slots, ...request }: Omit<RunAcquire, "isMain">,
): Promise<GrantedLease> {
  const sentAt = clock.nowMs();
  if (slots === undefined) return { lease: await lockd.acquire(request, { signal }), sentAt };
  const { acquireSlot } = await import("../../client/slots.ts");
  return await acquireSlot(lockd, request, { slots, clock, failureRetries }, { signal });
}
