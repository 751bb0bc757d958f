/** What lockd tells people about rows that stay in the outbox. */
import { plural, spanText } from "../../../../platform/text.ts";
import type { OutboxGroup } from "./outbox-table.ts";

export interface OutboxAdvice {
  readonly text: string;
  readonly fix: string;
}

const settle = "lockd txn settle --postgres URL";

const askDoctor = "`lockd doctor --postgres URL` says what to do";

/** The texts of the forwarder's log events that need a person. */
export const outboxWarnings: Readonly<Record<string, string>> = {
  "client.outbox.delayed": "messages wait in lockd.outbox until they can be forwarded",
  "client.outbox.refused": `a message in lockd.outbox was refused, and is set aside; ${askDoctor}`,
  "client.outbox.copied_rows": `messages in lockd.outbox came from another database; ${askDoctor}`,
  "client.outbox.stranded_rows":
    "messages in lockd.outbox are for another store, such as the one before a restore, and " +
    `nobody forwards them; \`${settle}\` with this program's store says what to do`,
};

/** The rows of a program that wait in the outbox when it has closed. */
export interface LeftRows {
  readonly count: number;
  /** False if the database could not count them, so that there may be fewer. */
  readonly isExact: boolean;
  readonly cause: string;
}

export function leftRowsWarning({ count, isExact, cause }: LeftRows): string {
  const rows = `${isExact ? "" : "up to "}${plural(count, "message")}`;
  // The error of `pg` reads like an outage.
  const why = cause.includes("pool after calling end")
    ? "the pool was ended before close()"
    : cause;
  return `close() has left ${rows} in lockd.outbox, for the next program or \`${settle}\`: ${why}`;
}

/** `ownStore` is the name of the store that the command uses, if the rows are for another one. */
export function outboxAdvice(group: OutboxGroup, ownStore?: string): OutboxAdvice {
  const { store, state, count, fingerprint, oldest } = group;
  const rows = `${plural(count, "message")} in lockd.outbox`;
  const first = `the oldest is for ${oldest.queue}, and ${spanText(oldest.ageMs)} old`;
  if (state === "refused") {
    const fix =
      "after fixing the cause, run UPDATE lockd.outbox SET error = NULL; to drop them, " +
      "DELETE FROM lockd.outbox WHERE error IS NOT NULL";
    return { text: `lockd has refused ${rows}; ${first}: ${oldest.error}`, fix };
  }
  const redirect =
    ownStore === undefined
      ? undefined
      : "if this store replaces that one, " +
        `UPDATE lockd.outbox SET store = ${quoted(ownStore)} WHERE store = ${quoted(store)}`;
  if (state === "copied") {
    const fix =
      `if the database has moved here for good, run \`${settle} --take-over\`; in a copy, ` +
      `DELETE FROM lockd.outbox WHERE fingerprint = ${quoted(fingerprint)}`;
    const text = `${rows} came from another database, by a dump or an upgrade; ${first}`;
    if (redirect === undefined) return { text, fix };
    return { text, fix: `${fix}; they are for the store ${store}, so first, ${redirect}` };
  }
  const fix =
    redirect === undefined
      ? `run \`${settle}\` with that store, or with the one that has replaced it, and the right ` +
        "to write in that namespace; if a program of that store runs, its warnings say why it " +
        "does not forward them"
      : `run \`${settle}\` with that store; ${redirect}`;
  return { text: `${rows} for the store ${store}; ${first}`, fix };
}

/** For a person to read and paste. */
function quoted(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
