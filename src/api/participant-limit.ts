/** The size of a transaction, which servers enforce and the library checks beforehand. */
import { failure, type LockdApiError } from "./errors.ts";

/** Participants of one transaction: its record stays small enough to be written often. */
export const txnParticipantsMax = 1_000;

export function tooManyParticipants(txnId: string): LockdApiError {
  const detail = `transaction ${txnId} may have ${txnParticipantsMax} participants at most`;
  return failure("invalid_body", detail);
}
