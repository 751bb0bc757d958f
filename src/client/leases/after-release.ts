import { sentMessagesOf } from "../calls/sent-messages.ts";
import type { HeldLease } from "./held-lease.ts";

interface Release {
  readonly rollback?: boolean;
  /** The lease belongs to a function, as with `withLease`, that has returned or thrown. */
  readonly isOfWork?: boolean;
  /** The client holds another key under the same id. */
  readonly hasOtherKeys?: boolean;
}

/** Accounts for the messages that the client has sent under the id of a released lease. */
export function afterRelease(lease: HeldLease, release: Release = {}): Promise<void> | undefined {
  const { txnId, key, joined } = lease.info;
  const { rollback, isOfWork, hasOtherKeys } = release;
  const sent = sentMessagesOf(lease.options);
  if (!sent.has(txnId)) return undefined;
  if (rollback && joined && isOfWork) return void sent.discard(txnId);
  // The commit of a joined lease fails unless it includes them. Any other may be made alone.
  if (rollback || (lease.dirty && joined)) return void sent.forget(txnId);
  if (lease.dirty) return sent.warnIfLeft(txnId, `the commit of "${key}"`);
  // A plain release after a rollback is the clean-up of the same failure.
  if (hasOtherKeys || !(isOfWork || sent.areStaged(txnId))) return undefined;
  return sent.warnIfLeft(txnId, `the release of the unchanged key "${key}"`, { isLikely: true });
}
