import type { AcquireResult, Lockd } from "../../../src/api/lockd.ts";
import { HeldLease } from "../../../src/client/leases/held-lease.ts";
import { leaseHost, type RunClock } from "../../../src/runner/fencing/deadlines.ts";
import type { RunGrant } from "../../../src/runner/run/lease-set.ts";

/** The grant of an acquire that was sent at `sentAt`. `lockd` needs only the calls in use. */
export function grantOf(
  { lockd, clock }: { readonly lockd: Partial<Lockd>; readonly clock: RunClock },
  result: AcquireResult,
  sentAt: number,
): RunGrant {
  const lease = new HeldLease(leaseHost(lockd as Lockd, clock), { ...result, wholeSeconds: true });
  // A run counts with the TTL of its own timing.
  lease.heldFor(sentAt, 30_000);
  return { lease, result };
}
