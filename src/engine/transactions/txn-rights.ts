/**
 * Who may join or decide a transaction. Every participant can end the whole transaction, so a
 * caller needs the rights with which it could have made all of it: write access where something is
 * staged, and any access where a key or a message is only held.
 */

import type { Caller } from "../../api/access.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { View } from "../records/decision.ts";
import { isKey, type Participant, type StoredTxn } from "./txn-record.ts";

/** The access that a caller needs in one namespace of a transaction. */
export interface RequiredRight {
  readonly namespace: string;
  readonly access: "write" | "any";
}

/** Throws unless the caller may decide the transaction as it is stored at the time of the write. */
export type Authorizer = (txn: {
  readonly view: View;
  readonly txnId: string;
  readonly stored: StoredTxn;
  readonly isDistributed: boolean;
}) => void;

/** One entry for each namespace. A key is a participant only once it has staged changes. */
export function rightsFor(participants: readonly Participant[]): RequiredRight[] {
  const rights = new Map<string, RequiredRight["access"]>();
  for (const participant of participants) {
    const { namespace, staged } = participant;
    if (staged === true || isKey(participant)) rights.set(namespace, "write");
    else if (!rights.has(namespace)) rights.set(namespace, "any");
  }
  return Array.from(rights, ([namespace, access]) => ({ namespace, access }));
}

/** @throws namespace_forbidden */
export function requireRights(
  caller: Caller,
  txnId: string,
  rights: readonly RequiredRight[],
): void {
  try {
    caller.require(rights);
  } catch (error) {
    if (!(error instanceof LockdApiError) || error.code !== "namespace_forbidden") throw error;
    const rule = `joining or deciding transaction ${txnId} takes rights wherever it has a part`;
    throw failure(error.code, `${rule}, but ${error.detail}`, { cause: error });
  }
}
