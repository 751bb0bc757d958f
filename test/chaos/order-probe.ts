/**
 * Loaded before the sample's programs. It wraps the clients of `pg`, whose statements show how
 * far each transaction has come. It reports that to the test, and stops at a step when asked to.
 */
import pg from "pg";
import { unpacked } from "../../src/features/sql/client/postgres/packed-rows.ts";

/**
 * What a transaction has just done. After `reported`, only its outcome row is left to delete. Rows
 * of the outbox are `claimed`, and after `forwarded` they are in their queue, but not yet deleted.
 */
export type Step =
  ("statement" | "row" | "prepared" | "committed" | "reported") | ("claimed" | "forwarded");

export type ProbeEvent =
  | { readonly kind: "step" | "stopped"; readonly step: Step; readonly txnId: string }
  | { readonly kind: "lookup"; readonly state: string; readonly txnId: string };

export type ProbeCommand = { readonly stopAt: Step } | { readonly resume: true };

type Query = (this: pg.Client, text: string, values?: unknown[]) => Promise<unknown>;

const query = pg.Client.prototype.query as Query;
const txnIds = new WeakMap<pg.Client, string>();
let stopAt: Step | undefined;
let resume = (): void => {};

/** For the test of this test: the orders are inserted by commits of their own. */
const separate =
  process.env.SEPARATE_COMMITS === "1"
    ? new pg.Pool({ connectionString: process.argv[3], allowExitOnIdle: true })
    : undefined;

process.on("message", (command: ProbeCommand) => {
  if ("stopAt" in command) stopAt = command.stopAt;
  else resume();
});
process.on("disconnect", () => process.exit(1));
process.channel?.unref();

function send(event: ProbeEvent): void {
  process.send?.(event);
}

async function reach(step: Step, txnId = ""): Promise<void> {
  send({ kind: "step", step, txnId });
  if (step !== stopAt) return;
  stopAt = undefined;
  await new Promise<void>((resolve) => {
    resume = resolve;
    send({ kind: "stopped", step, txnId });
  });
}

const watched: Query = async function (text, values) {
  const isOrder = text.startsWith("INSERT INTO orders");
  const written = /unnest\(ARRAY\[E'(\w+)'/.exec(text)?.[1];
  const lookedUp = /SELECT E'(\w+)', 'rollback'/.exec(text)?.[1];
  if (text === "COMMIT") await reach("prepared", txnIds.get(this));
  if (text.includes("DELETE FROM lockd.outcomes")) await reach("reported");
  if (text.includes("DELETE FROM lockd.outbox")) await reach("forwarded");
  const other = isOrder ? await separate?.connect() : undefined;
  const result = await query.call(other ?? this, text, values).finally(() => other?.release());
  if (isOrder) await reach("statement");
  const isClaim = text.includes("UPDATE lockd.outbox SET claimed_by");
  const last = [result].flat().at(-1) as pg.QueryResult;
  const [row] = unpacked(text, last.rows);
  if (isClaim && row?.id) await reach("claimed");
  if (written !== undefined) {
    txnIds.set(this, written);
    await reach("row", written);
  }
  if (text === "COMMIT") await reach("committed", txnIds.get(this));
  if (lookedUp !== undefined) {
    const state = String(row?.state);
    send({ kind: "lookup", txnId: lookedUp, state });
  }
  return result;
};

Object.assign(pg.Client.prototype, { query: watched });
