/** Shared code of the commands that commit, roll back or prepare a transaction. */

import { ForbiddenError, failure, type LockdApiError, LockdError } from "../../api/errors.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type {
  DecideRequest,
  TxnParticipantStory,
  TxnResult,
  TxnState,
} from "../../api/transactions.ts";
import { doublingPauses } from "../../host/backoff.ts";
import { BaseCommand } from "../base-command.ts";
import { destructiveFlags } from "../flags.ts";
import { type FormFlags, formOf, note, writeResult } from "../output/output.ts";
import { plainText } from "../output/plain-text.ts";
import { pauseOrAbort } from "../pause.ts";
import { mayRetry } from "../queue/reconnect.ts";
import { noteRollback, refuseToDecide } from "../run/own-transaction.ts";
import { participantFlags, participantsInput, txnArgs, txnFlags, txnIdInput } from "./txn-input.ts";
import { namesText, writeOutcome } from "./txn-output.ts";

type Call = { readonly signal: AbortSignal; readonly correlationId: string | undefined };

type Decision = DecideRequest & { readonly txnId: string; readonly state: TxnState };

/** `txn commit` and `txn rollback`. */
export abstract class DecideCommand extends BaseCommand {
  static override args = txnArgs;
  static override flags = { ...txnFlags, ...participantFlags, ...destructiveFlags };
  protected abstract readonly state: "commit" | "rollback";

  protected override async run(): Promise<void> {
    const { flags, args } = await this.parse(DecideCommand);
    const { state } = this;
    const txnId = txnIdInput(flags, args.txn, process.env);
    const request = { txnId, state, participants: participantsInput(flags) };
    const isDry = flags["dry-run"] === true;
    if (!isDry) refuseToDecide(txnId, process.env);
    if (!isDry && state === "rollback") await noteRollback(txnId, process.env);
    const call = this.interruptibleCall();
    const { lockd } = await this.connect();
    if (!isDry) return await decide(lockd, request, call, flags);
    const would = await wouldDecide(lockd, request, call);
    const { already, participants } = would;
    const json = { dry_run: true, txn_id: txnId, state, already, participants };
    const done = already ? "is decided already" : "would be decided";
    const head = `txn_id=${txnId} ${done}: ${state}`;
    const rows = participants.map(
      ({ namespace, key, now }) => `  ${namespace}:${key}  ${plainText(now)}`,
    );
    await writeResult(flags, json, `${[head, ...rows].join("\n")}\n`);
  }
}

/** Sends the decision and prints the recorded outcome. @throws txn_conflict when they differ */
export async function decide(
  lockd: Lockd,
  request: Decision,
  call: Call,
  flags: FormFlags,
): Promise<void> {
  const result = await withRetries(() => lockd.transactions.decide(request, call), call.signal);
  await writeOutcome(flags, result);
  if (result.state === "pending") return;
  if (formOf(flags) !== "json") await noteParticipants(lockd, result, call);
  if (result.state !== request.state) throw decidedOtherwise(result);
}

function decidedOtherwise({ txnId, state }: TxnResult): LockdApiError {
  return failure("txn_conflict", `transaction ${txnId} is already decided: ${state}`);
}

/** Names the affected keys, or says that there were none, so that a wrong id is noticed. */
async function noteParticipants(
  lockd: Lockd,
  { txnId, state }: TxnResult,
  call: Call,
): Promise<void> {
  const txn = await lockd.transactions.explain({ txnId }, call).catch(() => undefined);
  if (txn === undefined) return;
  const done = state === "commit" ? "committed" : "rolled back";
  const { participants } = txn;
  if (participants.length > 0) note(`${done} and released: ${namesText(participants)}`);
  else note(`nothing was changed under transaction ${txnId}`);
}

/** Milliseconds before each retry, and for all attempts together. */
const retryPauseMs = doublingPauses(100, 1_000);
const retryMsMax = 10_000;

/** Retries on transient errors; `send` must be idempotent, as decisions are. */
export async function withRetries<T>(send: () => Promise<T>, signal: AbortSignal): Promise<T> {
  const endMs = performance.now() + retryMsMax;
  for (let retry = 1; ; retry += 1) {
    try {
      return await send();
    } catch (error) {
      const pauseMs = retryPauseMs(retry);
      const late = performance.now() + pauseMs > endMs;
      if (late || !isTransient(error) || !(await pauseOrAbort(pauseMs, signal))) throw error;
    }
  }
}

function isTransient(error: unknown): boolean {
  return mayRetry(error) || (error instanceof LockdError && error.code === "tc_not_leader");
}

/** The result of a dry run. */
export interface WouldDecide {
  /** True when the same decision is already recorded. */
  readonly already: boolean;
  readonly participants: readonly Pick<TxnParticipantStory, "namespace" | "key" | "now">[];
}

/** Finds a transaction's state and participants. @throws txn_not_found */
export type LookUp = (
  lockd: Lockd,
  txnId: string,
  call: LockdCall,
) => Promise<TxnResult & Pick<WouldDecide, "participants">>;

/** Explaining takes the right to read everything; others find theirs in the slower overview. */
const explainOwn: LookUp = async (lockd, txnId, call) => {
  try {
    return await lockd.transactions.explain({ txnId }, call);
  } catch (error) {
    if (!(error instanceof ForbiddenError)) throw error;
    const { transactions, moreTransactions } = await lockd.observation.overview({ limit: 0 }, call);
    const open = transactions.find((one) => one.txnId === txnId);
    if (open === undefined && moreTransactions) throw error;
    // It is finished or unknown, so a replay has nothing to do but say which.
    const { state } = open ?? (await lockd.transactions.replay({ txnId }, call));
    const participants = (open?.participants ?? []).map((one) => ({ ...one, now: "enlisted" }));
    return { txnId, state, participants };
  }
};

/** @throws txn_conflict when it is decided the other way */
export async function wouldDecide(
  lockd: Lockd,
  { txnId, state, participants = [] }: Decision,
  call: LockdCall,
  lookUp: LookUp = explainOwn,
): Promise<WouldDecide> {
  const known = await lookUp(lockd, txnId, call).catch((error: unknown) => {
    if (error instanceof LockdError && error.code === "txn_not_found") return undefined;
    throw error;
  });
  if (known !== undefined && known.state !== "pending" && known.state !== state) {
    throw decidedOtherwise(known);
  }
  const recorded = (known?.participants ?? []).map(({ namespace, key, now }) => {
    return { namespace, key, now };
  });
  const added = participants
    .map(({ namespace = "default", key = "" }) => ({ namespace, key, now: "named here" }))
    .filter((one) => !recorded.some((p) => p.namespace === one.namespace && p.key === one.key));
  return { already: known?.state === state, participants: [...recorded, ...added] };
}
