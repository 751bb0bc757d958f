/** The errors of requests about distributed transactions. */
import { failure, type LockdError } from "../../../../api/errors.ts";

export function notAnIsland(): LockdError {
  return failure("tc_unavailable", "this is no server with --self, so it reaches no other island");
}

export function notBootstrapped(): LockdError {
  const detail =
    "this island belongs to no cluster yet; every server of --join has to respond once";
  return failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
}

export function txnForgotten(txnId: string): LockdError {
  return failure("txn_not_found", `transaction ${txnId} is too old; its outcome is forgotten`);
}

export function txnOfFormerCluster(txnId: string): LockdError {
  const detail = `transaction ${txnId} began before this island left its cluster; ask the others`;
  return failure("txn_not_found", detail);
}

type Departed = { readonly leftAt?: number | undefined };

/** An island that has left meanwhile asks only itself, which binds nobody in its former cluster. */
export function refuseIfLeftSince(before: Departed, now: Departed): void {
  if (now.leftAt === undefined || now.leftAt === before.leftAt) return;
  throw failure("tc_unavailable", "this island has left its cluster", { outcomeUnknown: true });
}

export function noLeader(): LockdError {
  return failure("tc_unavailable", "no leader is elected at the moment", { retryAfterMs: 1_000 });
}

export function hasLeft(): LockdError {
  const detail = "this server has left the cluster; `lockd tc join` or a restart brings it back";
  return failure("tc_unavailable", detail, { retryAfterMs: 1_000 });
}

export function notLeader(leaderEndpoint: string, cause?: unknown): LockdError {
  const detail =
    cause === undefined
      ? `${leaderEndpoint} leads`
      : `the leader ${leaderEndpoint} does not respond`;
  return failure("tc_not_leader", detail, {
    leaderEndpoint,
    cause,
    outcomeUnknown: cause !== undefined,
  });
}
