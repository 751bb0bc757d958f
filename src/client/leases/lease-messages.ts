/** What the end of a lease means for the messages that its client has sent under its id. */
import { sentMessagesOf } from "../calls/sent-messages.ts";
import type { HeldLease } from "./held-lease.ts";

/**
 * Call when the work under the lease has returned, so that its commit includes the messages. An id
 * that the caller has named may serve more work, and is not decided for their sake.
 */
export function includeSentMessages(lease: HeldLease, hasOtherKeys: boolean): void {
  const { txnId, joined } = lease.info;
  const sent = sentMessagesOf(lease.options);
  if (lease.over || joined || !sent.areStaged(txnId)) return;
  // The program still holds another part, whose release or ack decides.
  if (hasOtherKeys || sent.hasDelivery(txnId)) return;
  lease.commitsMessages = lease.confirmedChanges === 0;
  lease.dirty = true;
}

interface Release {
  readonly rollback?: boolean;
  /** The lease belongs to a function, as with `withLease`, that has returned or thrown. */
  readonly isOfWork?: boolean;
  /** The client holds another key under the same id. */
  readonly hasOtherKeys?: boolean;
}

/** Forgets the messages, or warns if the release has not committed them. */
export function afterRelease(lease: HeldLease, release: Release = {}): Promise<void> | undefined {
  const { txnId, key, joined } = lease.info;
  const { rollback, isOfWork, hasOtherKeys } = release;
  const sent = sentMessagesOf(lease.options);
  // As with a rollback by the id, the program knows the outcome.
  if (rollback && !isOfWork && !lease.isReleasedUnasked) sent.endHold(txnId);
  if (!sent.has(txnId)) return undefined;
  if (rollback && joined && isOfWork) return void sent.discard(txnId);
  // The commit of a joined lease fails unless it includes them. Any other may be made alone.
  if (rollback || (lease.dirty && joined)) return void sent.forget(txnId);
  if (lease.dirty) return sent.warnIfLeft(txnId, `the commit of "${key}"`);
  // A plain release after a rollback is the clean-up of the same failure.
  if (hasOtherKeys || !(isOfWork || sent.areStaged(txnId))) return undefined;
  return sent.warnIfLeft(txnId, `the release of the unchanged key "${key}"`, { isLikely: true });
}
