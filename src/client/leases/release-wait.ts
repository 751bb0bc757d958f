/** Whether the release of a session waits for a server, if it follows a failure. */
import { LockdTransportError } from "../../api/errors.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { OpenSession } from "../calls/client-base.ts";
import { failuresOf, givingBack, type PrecedingFailure } from "../retry/recent-failures.ts";
import type { HeldLease } from "./held-lease.ts";
import { releaseLease } from "./release.ts";

/**
 * - `rollback`, `unchanged`: it only gives the key back.
 * - `meant commit`: the work is known to be complete.
 * - `plain commit`: it may be the clean-up of a block that a failed call has ended half-way.
 * - `repeated commit`: the program asks for a plain commit again, which has followed a failure.
 */
export type ReleaseKind =
  "rollback" | "unchanged" | "meant commit" | "plain commit" | "repeated commit";

/** True if the release of this session or of another one commits whatever is staged. */
export function hasUnguardedChanges(inTransaction: readonly OpenSession[]): boolean {
  return inTransaction.some(
    ({ lease, needsOwnCommit }) => lease.dirty && !lease.isCommitted && !needsOwnCommit,
  );
}

export function failureBefore(
  { lockd }: HeldLease,
  inTransaction: readonly OpenSession[],
): PrecedingFailure | undefined {
  let usedAtMs = -Infinity;
  for (const { lease } of inTransaction) usedAtMs = Math.max(usedAtMs, lease.usedAtMs);
  // A save that has ended after the failure does not show that the work went on.
  if (inTransaction.some(({ isCutShort }) => isCutShort)) usedAtMs = -Infinity;
  return failuresOf(lockd)?.preceding(usedAtMs);
}

/** As `releaseLease`. */
export function releaseAfter(
  failure: PrecedingFailure | undefined,
  lease: HeldLease,
  call: TransportCall,
  kind: ReleaseKind,
): Promise<void> {
  const send = (how: TransportCall): Promise<void> =>
    releaseLease(lease, how, { rollback: kind === "rollback", triedBefore: lease.commitUnknown });
  if (failure === undefined || kind === "meant commit") return send(call);
  if (kind === "rollback" || kind === "unchanged") return givingBack(failure, call, send);
  if (kind === "plain commit" && failure.isOutlasted()) {
    failure.handOn();
    throw notCommittedError(lease);
  }
  return send({ ...call, isImmediate: true }).catch((error: unknown) => {
    const isUnsent = error instanceof LockdTransportError && !error.fatal && !error.outcomeUnknown;
    throw isUnsent ? notCommittedError(lease, error) : error;
  });
}

function notCommittedError({ info }: HeldLease, cause?: LockdTransportError): LockdTransportError {
  const text =
    `this release of "${info.key}" has committed nothing, because another call has just failed ` +
    "for lack of a server. If the work is complete, release it again";
  const message = cause === undefined ? text : `${cause.message}; ${text}`;
  return new LockdTransportError("transport", message, { ...cause, operation: "release", cause });
}
