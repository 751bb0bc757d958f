/** Deciders, which name the database that decides a transaction, and the words for them. */
import { failure, type LockdApiError } from "./errors.ts";
import type { TxnResult } from "./transactions.ts";

/** Milliseconds after which a prepared transaction is in doubt; its program needs far fewer. */
export const preparedMsMax = 10_000;

export const deciderLengthMax = 128;
const deciderPattern = new RegExp(`^[!-~]{1,${deciderLengthMax}}$`);

export function isDecider(name: unknown): boolean {
  return typeof name === "string" && deciderPattern.test(name);
}

/** A PostgreSQL decider is `postgres:<percent-encoded name of the database>:<its id>`. */
const postgresPattern = /^postgres:([^:]+):[^:]+$/;

/** Such as "PostgreSQL shop". The decider of another adapter is shown as it is. */
export function deciderName(decider: string): string {
  const [, encoded] = postgresPattern.exec(decider) ?? [];
  if (encoded === undefined) return `database ${decider}`;
  try {
    // Characters that are not printable stay encoded.
    return `PostgreSQL ${decodeURIComponent(encoded).replace(/\p{C}/gu, encodeURIComponent)}`;
  } catch {
    // The adapter has cut a long name within a character.
    return `PostgreSQL ${encoded}`;
  }
}

/** The decider of a transaction that is prepared; undefined before that, and after its outcome. */
export function awaitedDecider({
  state,
  decider,
}: Pick<TxnResult, "state" | "decider">): string | undefined {
  return state === "pending" ? decider : undefined;
}

/** The refusal of anything that would decide or change a prepared transaction. */
export function preparedError(txn: {
  readonly txnId: string;
  readonly decider: string;
}): LockdApiError {
  const detail = `transaction ${txn.txnId} is prepared, and waits for ${deciderName(txn.decider)}`;
  return failure("txn_prepared", detail);
}

export function isPostgres(decider: string): boolean {
  return postgresPattern.test(decider);
}

/** What ends the transactions of a database that was replaced by a copy. */
export const takeOverAdvice =
  "only if the original is gone for good, run `lockd txn settle --postgres URL --take-over`";

/** What a program says of a transaction that was prepared for another copy of its database. */
export const inDoubtWarning =
  "the transaction stays in doubt, and holds its keys and messages, as after an upgrade or a " +
  "restore of the database";

/** What ends a prepared transaction that its program has left behind. */
export function settleAdvice(decider: string): string {
  return isPostgres(decider)
    ? "run `lockd txn settle --postgres URL`"
    : "start a program that opens that database";
}
