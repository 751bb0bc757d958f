/** What the commands that commit, roll back or prepare a transaction have in common. */

import { awaitedDecider, preparedError } from "../../api/deciders.ts";
import { failure, LockdApiError, LockdError } from "../../api/errors.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { DecideRequest, TxnResult, TxnState } from "../../api/transactions.ts";
import {
  type TxnWithParticipants,
  txnWithParticipants,
} from "../../client/calls/txn-participants.ts";
import { decideById, retryTxnCall } from "../../client/txn/by-id.ts";
import { SystemClock } from "../../platform/clock.ts";
import { plainText } from "../../platform/text.ts";
import { recordRollback, refuseToDecide } from "../../runner/txn/nested-commands.ts";
import { BaseCommand } from "../base-command.ts";
import { type ConnectInput, clientConfig, locationText } from "../connection/mode.ts";
import { retriesOf } from "../connection/server-options.ts";
import { destructiveFlags } from "../flags.ts";
import { type FormatFlags, formatOf, note, writeResult } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { Shell } from "../shell/shell.ts";
import { noteStaged, warnOfFreedKeys } from "../shell/shell-notes.ts";
import { joinTxn } from "./join-txn.ts";
import type { TxnCluster, TxnTarget } from "./txn-cluster.ts";
import { participantFlags, participantsInput, txnArgs, txnFlags, txnInput } from "./txn-input.ts";
import { namesFor, namesText, writeOutcome } from "./txn-output.ts";

type Call = { readonly signal: AbortSignal; readonly correlationId: string | undefined };

type TxnDecisionRequest = DecideRequest & { readonly txnId: string; readonly state: TxnState };

/** `txn commit` and `txn rollback`. */
export abstract class DecideCommand extends BaseCommand {
  static override args = txnArgs;
  static override flags = { ...txnFlags, ...participantFlags, ...destructiveFlags };
  protected abstract readonly state: "commit" | "rollback";
  protected abstract readonly cluster: TxnCluster;

  override async run(): Promise<void> {
    const { flags, args } = await this.parse(DecideCommand);
    const { state, cluster } = this;
    const { txnId, txnLocal, input } = txnInput(flags, args.txn, this.input);
    const typed = { txnId, state, participants: participantsInput(flags), txnLocal };
    const isDry = flags["dry-run"] === true;
    if (!isDry) refuseToDecide(txnId, process.env);
    if (!isDry && state === "rollback") await recordRollback(txnId, process.env);
    const call = this.interruptibleCall();
    const resolve = async () => {
      const target = { input, cluster, connection: await this.connect(input) };
      return { target, request: await resolveIslands(target, typed) };
    };
    // The checks need the transaction open, but a request counts even if it fails them.
    const { target, request } = await resolve().finally(async () => {
      if (!isDry) await this.shell.recordAsked(txnId, state, { isById: true });
    });
    if (!isDry) return await decide(target, request, call, flags);
    const would = await wouldDecide(target.connection.lockd, request, call);
    const { already, participants } = would;
    const json = { dry_run: true, txn_id: txnId, state, already, participants };
    const done = already ? "is decided already" : "would be decided";
    const head = `txn_id=${txnId} ${done}: ${state}`;
    const rows = participants.map(
      ({ namespace, key, now }) => `  ${namespace}:${key}  ${plainText(now)}`,
    );
    await writeResult(flags, json, asLines([head, ...rows]));
  }
}

/**
 * Checks that the store can decide the transaction, and replaces the island names of its
 * participants with backend hashes. @throws not_one_cluster, UsageError
 */
export async function resolveIslands(
  target: TxnTarget,
  typed: TxnDecisionRequest,
): Promise<TxnDecisionRequest> {
  const { input, connection } = target;
  const { txnId, participants = [] } = typed;
  const { txnLocal, clusterId } = await joinTxn(connection, txnId, input.env, { mayExport: true });
  const isUnknown = txnLocal === undefined && connection.mode.kind === "server";
  const request = {
    ...typed,
    txnLocal,
    clusterId: isUnknown ? await clusterOf(target) : clusterId,
  };
  if (participants.every(({ backendHash }) => backendHash === undefined)) return request;
  return { ...request, participants: await target.cluster.withHashes(target, participants) };
}

/** Milliseconds for which a server is asked for its cluster. */
const clusterMsMax = 2_000;

/** A request that names the cluster needs no leader. If this fails, the request reports why. */
async function clusterOf({ connection }: TxnTarget): Promise<string | undefined> {
  const call = { signal: AbortSignal.timeout(clusterMsMax) };
  const status = await connection.lockd.islands.status({}, call).catch((error: unknown) => {
    // Any right would do, so the decision would be refused too.
    if (error instanceof LockdApiError && error.code === "namespace_forbidden") throw error;
    return undefined;
  });
  return status?.selfEndpoint === undefined ? undefined : status.config?.clusterId;
}

/** Sends the decision and prints the recorded outcome. @throws txn_conflict when they differ */
export async function decide(
  target: TxnTarget,
  request: TxnDecisionRequest,
  call: Call,
  flags: FormatFlags,
): Promise<void> {
  const shell = new Shell(target.input.env);
  const location = locationText(target.connection.mode);
  const result = await shell.deciding(request.txnId, location, () =>
    withRetries(() => sendDecision(target, request, call), call.signal, target.input),
  );
  if (result.state === "pending") return await writeOutcome(flags, result);
  const decided = await shell.recordOutcome(request.txnId, result.state, location);
  await writeOutcome(flags, result);
  if (formatOf(flags) !== "json") await noteParticipants(target, result, call);
  if (result.state !== request.state) throw decidedOtherwiseError(result);
  warnOfFreedKeys(shell, result.state, decided);
  // Each store decides its own part of a local transaction.
  noteStaged(shell, request.txnId);
}

async function sendDecision(
  target: TxnTarget,
  request: TxnDecisionRequest,
  call: Call,
): Promise<TxnResult> {
  try {
    return await decideById(target.connection.lockd, request, call);
  } catch (error) {
    if (!(error instanceof LockdApiError)) throw error;
    const { code, leaderEndpoint } = error;
    if (code !== "tc_not_leader" || leaderEndpoint === undefined) throw error;
    const result = await target.cluster.decideAtLeader(target, leaderEndpoint, request, call);
    if (result === undefined) throw error;
    return result;
  }
}

export function decidedOtherwiseError({ txnId, state }: TxnResult): LockdApiError {
  return failure("txn_conflict", `transaction ${txnId} is already decided: ${state}`);
}

/** Timeout for listing the participants: `explain` asks the other islands, and one may be down. */
const noteMsMax = 2_000;

/** Names the affected keys, or says that there were none, so that a wrong id is noticed. */
async function noteParticipants(
  target: TxnTarget,
  { txnId, state }: TxnResult,
  call: Call,
): Promise<void> {
  const { transactions } = target.connection.lockd;
  const limited = {
    ...call,
    signal: AbortSignal.any([call.signal, AbortSignal.timeout(noteMsMax)]),
  };
  const txn = await transactions.explain({ txnId }, limited).catch(() => undefined);
  if (txn === undefined) return;
  const done = state === "commit" ? "committed" : "rolled back";
  const { participants, islands = [] } = txn;
  const names = await namesFor(target, txn);
  const keys = participants.filter(({ key }) => key !== "");
  if (keys.length > 0) note(`${done} and released: ${namesText(keys, names)}`);
  const behind = islands.filter((one) => one.state === "unknown" || one.state === "pending");
  const labels = behind.map(({ backendHash }) => names?.label(backendHash) ?? backendHash);
  if (behind.length > 0) note(plainText(`not confirmed yet by ${labels.join(", ")}`));
  else if (participants.length === 0) note(`nothing was changed under transaction ${txnId}`);
}

/** Retries an idempotent call on a transaction, as often as `--retries` allows. */
export async function withRetries<T>(
  send: () => Promise<T>,
  signal: AbortSignal,
  input?: ConnectInput,
): Promise<T> {
  const retries = input && retriesOf(input, await clientConfig(input));
  return await retryTxnCall(send, { clock: new SystemClock(), signal, retries });
}

/** The result of a dry run. */
export interface DryRunResult {
  /** True when the same decision is already recorded. */
  readonly already: boolean;
  readonly participants: TxnWithParticipants["participants"];
}

/** Finds a transaction's state and participants. @throws txn_not_found */
export type TxnLookup = (
  lockd: Lockd,
  txnId: string,
  call: LockdCall,
) => Promise<TxnWithParticipants>;

/** @throws txn_conflict when it is decided the other way, txn_prepared */
export async function wouldDecide(
  lockd: Lockd,
  { txnId, state, participants = [] }: TxnDecisionRequest,
  call: LockdCall,
  lookUp: TxnLookup = txnWithParticipants,
): Promise<DryRunResult> {
  const known = await lookUp(lockd, txnId, call).catch((error: unknown) => {
    if (error instanceof LockdError && error.code === "txn_not_found") return undefined;
    throw error;
  });
  if (known !== undefined && known.state !== "pending" && known.state !== state) {
    throw decidedOtherwiseError(known);
  }
  const decider = known && awaitedDecider(known);
  if (decider !== undefined) throw preparedError({ txnId, decider });
  const recorded = (known?.participants ?? []).map(({ namespace, key, now }) => {
    return { namespace, key, now };
  });
  const added = participants
    .map(({ namespace = "default", key = "" }) => ({ namespace, key, now: "named here" }))
    .filter((one) => !recorded.some((p) => p.namespace === one.namespace && p.key === one.key));
  return { already: known?.state === state, participants: [...recorded, ...added] };
}
