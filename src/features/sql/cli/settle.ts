/** `lockd txn settle`: the library's recovery and forwarding, once or until a signal comes. */
import { exitCodes } from "../../../api/error-registry.ts";
import { printJson } from "../../../api/json-text.ts";
import type { TxnResult } from "../../../api/transactions.ts";
import type { Connection } from "../../../cli/connection/connect.ts";
import { locationText } from "../../../cli/connection/mode.ts";
import {
  type FormatFlags,
  formatOf,
  note,
  writeOut,
  writeResult,
} from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import { pause, timerMsMax } from "../../../platform/pause.ts";
import { describeFailure } from "../../../platform/text.ts";
import { interruption } from "../../../runner/process/signals.ts";
import { type OutboxReport, settleOutbox } from "../client/outbox/settle-outbox.ts";
import type { SettleResult } from "../client/ports.ts";
import { postgresResourceManager } from "../client/postgres/resource-manager.ts";
import { type NamedDatabase, poolOf, withRecovery } from "./postgres.ts";

interface SettleFlags extends FormatFlags {
  readonly with?: readonly string[] | undefined;
  readonly watch?: boolean | undefined;
  readonly "take-over"?: boolean | undefined;
}

const jsonOf = ({ txnId, state }: TxnResult) => ({ txn_id: txnId, state });
const textOf = ({ txnId, state }: TxnResult) => `txn_id=${txnId} state=${state}`;

/** @returns the exit code @throws when the store or a database cannot be used */
export function settle(
  { lockd, mode }: Connection,
  database: NamedDatabase,
  flags: SettleFlags,
): Promise<number> {
  const print = (one: TxnResult): void => {
    const line = formatOf(flags) === "json" ? printJson(jsonOf(one)) : textOf(one);
    writeOut(asLines(line)).catch(() => {});
  };
  const use = { lockd, mode, say: note, onSettled: flags.watch ? print : undefined };
  return withRecovery(database, use, async (recovery, forwarder) => {
    for (const url of flags.with ?? []) {
      await recovery.add(await postgresResourceManager(await poolOf({ url, source: "--with" })));
    }
    if (!flags.watch) {
      const takesOver = flags["take-over"] === true;
      const result = await recovery.settle({ takesOver });
      if (takesOver) await forwarder.takeOver();
      const outbox = await settleOutbox(forwarder);
      const [failure] = outbox.failures;
      const error = failure
        ? describeFailure(failure).detail
        : await forwarder.table.whyUnreadable();
      return await report(result, { ...outbox, error }, locationText(mode), flags);
    }
    const signal = interruption();
    await Promise.all([recovery.start(), forwarder.start()]);
    while (!signal.aborted) await pause(recovery.clock, timerMsMax, signal).catch(() => {});
    return exitCodes.ok;
  });
}

async function report(
  { settled, unsettled }: SettleResult,
  { forwarded, left, error, isDone }: OutboxReport & { readonly error: string | undefined },
  store: string,
  flags: FormatFlags,
): Promise<number> {
  const waiting = unsettled.map(({ txnId, error }) => {
    return { txn_id: txnId, detail: describeFailure(error).detail };
  });
  const outbox = { forwarded, left, error };
  const hasOutbox = outbox.forwarded + outbox.left.length > 0 || outbox.error !== undefined;
  const json = { settled: settled.map(jsonOf), unsettled: waiting, ...(hasOutbox && { outbox }) };
  const lines = settled.map(textOf);
  if (outbox.forwarded > 0) lines.push(`forwarded=${outbox.forwarded}`);
  await writeResult(flags, json, asLines(lines));
  if (formatOf(flags) !== "json") {
    for (const { txn_id, detail } of waiting) note(`${txn_id} still waits: ${detail}`);
    if (lines.length + waiting.length === 0)
      note(`no transaction of ${store} waits for this database`);
    if (outbox.error !== undefined) note(`the outbox cannot be forwarded: ${outbox.error}`);
    for (const { detail } of outbox.left) note(detail);
  }
  return waiting.length > 0 || !isDone ? exitCodes.unavailable : exitCodes.ok;
}
