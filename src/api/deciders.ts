/** The words in which messages and views name the database that decides a transaction. */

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

/** What ends a prepared transaction that its program has left behind. */
export function settleAdvice(decider: string): string {
  return postgresPattern.test(decider)
    ? "run `lockd txn settle --postgres URL`"
    : "start a program that opens that database";
}
