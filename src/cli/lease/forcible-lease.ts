/** Which leases can be taken from their holders, by `lockd release --force` or the dashboard. */
import { deciderName } from "../../api/deciders.ts";
import type { StatusResult } from "../../api/keys.ts";

type HeldKeyStatus = Pick<StatusResult, "namespace" | "key" | "owner" | "leaseId" | "txnId"> &
  Pick<StatusResult, "fencingToken" | "waiters" | "inDoubt" | "decider">;

/** The lease that was shown to the user. Only this lease is ended, never a later holder's. */
export type ShownLease = HeldKeyStatus & Readonly<Record<"owner" | "leaseId" | "txnId", string>>;

/** The lease of a held key, or why it cannot be taken away. */
export function forcibleLease(held: HeldKeyStatus): ShownLease | string {
  const { owner = "somebody", leaseId, txnId, decider } = held;
  if (decider)
    return `transaction ${txnId} keeps the key while it waits for ${deciderName(decider)}`;
  if (held.inDoubt) return `transaction ${txnId} is in doubt and keeps the key until it is decided`;
  if (leaseId && txnId) return { ...held, owner, leaseId, txnId };
  return "this server does not report the transaction id that a release needs";
}
