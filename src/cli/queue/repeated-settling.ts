/** An ack, nack or extend that is repeated after a lost answer meets what its first attempt did. */
import { LockdApiError } from "../../api/errors.ts";
import type * as api from "../../api/queues.ts";

function isOwnDoing(error: unknown, ...codes: string[]): error is LockdApiError {
  return error instanceof LockdApiError && error.outcomeUnknown && codes.includes(error.code);
}

/** The message is gone. @throws any other error */
export function ackedBefore(error: unknown): api.AckResult {
  if (!isOwnDoing(error, "not_found")) throw error;
  return { acked: true, correlationId: error.correlationId ?? "" };
}

/** The message is no longer ours, or has become a dead letter. @throws any other error */
export function nackedBefore(error: unknown): api.NackResult {
  if (!isOwnDoing(error, "queue_message_lease_mismatch", "not_found")) throw error;
  return { requeued: true, metaEtag: "", correlationId: error.correlationId ?? "" };
}

/** The etag has changed; another extension does no harm. @throws any other error */
export function extendedBefore(error: unknown): { readonly metaEtag: string } {
  if (!isOwnDoing(error, "cas_mismatch") || error.currentEtag === undefined) throw error;
  return { metaEtag: error.currentEtag };
}
