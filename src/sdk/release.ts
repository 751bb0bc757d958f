/** Releases a lease so that its holder knows whether the staged changes were committed. */
import type { CarrierCall } from "../api/carrier-call.ts";
import {
  ForbiddenError,
  LeaseLostError,
  LockdApiError,
  LockdTransportError,
} from "../api/errors.ts";
import { CallLimit } from "../host/call-limit.ts";
import { pause } from "../host/pause.ts";
import { isTransient } from "./call-options.ts";
import { type HeldLease, isOutcomeUnknown } from "./held-lease.ts";

/** Retries of a release whose answer was lost, and the first pause, which doubles each time. */
export const lostReleaseRetries = 3;
const lostReleasePauseMs = 50;

interface ReleaseTry {
  readonly limit: CallLimit;
  readonly rollback: boolean;
  /** True when an earlier try had an unknown outcome. */
  readonly triedBefore: boolean;
}

/**
 * Resolves only if the staged changes are committed, or were to be discarded, or none exist.
 * @throws LeaseLostError with `staged` when staged work was lost
 */
export async function releaseLease(
  lease: HeldLease,
  call: CarrierCall,
  { rollback = false, triedBefore = false } = {},
): Promise<void> {
  const { clock } = lease.options;
  const limit = new CallLimit(clock, call);
  for (let retry = 0; ; retry += 1) {
    const isRepeated = triedBefore || retry > 0;
    try {
      return await releaseOnce(lease, { limit, rollback, triedBefore: isRepeated });
    } catch (cause) {
      // A retry that gets no verdict leaves the earlier try as uncertain as it was.
      const error = isRepeated && isTransient(cause) ? stillUnknown(lease, cause) : cause;
      const isLost = error instanceof LockdTransportError && error.outcomeUnknown && !error.fatal;
      const pauseMs = lostReleasePauseMs * 2 ** retry;
      if (!isLost || retry === lostReleaseRetries || !limit.outlasts(pauseMs)) throw error;
      // Releasing is idempotent, and a retry spares others the wait for the lease to expire.
      await pause(clock, pauseMs, call.signal);
    }
  }
}

async function releaseOnce(
  lease: HeldLease,
  { limit, rollback, triedBefore }: ReleaseTry,
): Promise<void> {
  let isLost: boolean | undefined;
  try {
    const request = { ...lease.address(), rollback: rollback || undefined };
    isLost = (await lease.lockd.release(request, limit.left)).lost;
  } catch (error) {
    if (!(error instanceof LockdApiError) || error.code !== "lease_required") throw error;
    // The lease is gone. That is harmless unless staged changes were lost with it.
    const isRepeated = triedBefore || error.outcomeUnknown;
    const isHarmless =
      rollback || !lease.dirty || (isRepeated && (await wasCommitted(lease, limit)) === true);
    lease.end();
    if (isHarmless) return;
    throw stagedLost(lease, error);
  }
  lease.end();
  const isGone = isLost === true || (!rollback && (await ranOut(lease, limit)));
  if (isGone) throw stagedLost(lease, undefined);
}

/**
 * Older servers report success for the release of an expired lease, although its staged changes are
 * gone. So if the lease may have expired, check what was committed.
 */
async function ranOut(lease: HeldLease, limit: CallLimit): Promise<boolean> {
  const { hold, staged, dirty, facts, options } = lease;
  if (!dirty || facts.joined || staged === undefined) return false;
  if (hold === undefined || options.clock.monotonicMs() < hold.sureUntil) return false;
  return (await wasCommitted(lease, limit)) === false;
}

/**
 * Whether the last staged change is in the committed state; undefined if none is known, or if our
 * certificate may write but not read.
 */
export function wasCommitted(lease: HeldLease, limit: CallLimit): Promise<boolean | undefined> {
  return isInCommittedState(lease, limit).catch((error: unknown) => {
    if (error instanceof ForbiddenError) return undefined;
    throw error;
  });
}

async function isInCommittedState(
  { lockd, facts, staged, knowsState, attached }: HeldLease,
  limit: CallLimit,
): Promise<boolean | undefined> {
  const { namespace, key } = facts;
  if (staged === undefined) return undefined;
  const { version, stateEtag = "" } = await lockd.describe({ namespace, key }, limit.left);
  if (version !== staged.version) return version > staged.version;
  // The same version with another content was committed by somebody else.
  if (stateEtag !== staged.etag && knowsState) return false;
  if (attached.size === 0) return true;
  // Attachments that somebody else committed have other ids or other bytes.
  const all = { namespace, key, public: true };
  const { attachments } = await lockd.attachments.list(all, limit.left);
  const found = new Map(attachments.map((info) => [info.id, info.sha256]));
  return [...attached.values()].every(({ id, sha256 }) => found.get(id) === sha256);
}

function stillUnknown({ facts }: HeldLease, cause: unknown): unknown {
  if (isOutcomeUnknown(cause)) return cause;
  const details = { operation: "release", outcomeUnknown: true, cause };
  return new LockdTransportError("transport", `"${facts.key}" may have been released`, details);
}

function stagedLost({ facts }: HeldLease, cause: LockdApiError | undefined): LeaseLostError {
  const gone = `the lease of "${facts.key}" was gone before the release`;
  const outcomeUnknown = isOutcomeUnknown(cause);
  const details = { operation: "release", staged: true, outcomeUnknown, cause };
  return new LeaseLostError("lease_required", `${gone}; its staged changes are lost`, details);
}
