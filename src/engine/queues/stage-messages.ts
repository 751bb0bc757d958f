/**
 * The write of every enqueue in a transaction: one message or a batch, staged in one write batch
 * with their entries in the transaction's record.
 */

import { repeatMarginMs } from "../../api/message-batch.ts";
import { messageKeyOf } from "../../api/names.ts";
import type { LoadLeases } from "../keys/key-transactions.ts";
import type { Decide, View } from "../records/decision.ts";
import { floorToSecond } from "../time/seconds.ts";
import {
  type BatchEntry,
  type DedupeRecord,
  dedupeRecordOf,
  isTaken,
} from "./groups-and-dedupe.ts";
import { isMessageId, isStagedBy, type Message, type QueueId } from "./message.ts";
import type { JoinOptions } from "./message-transactions.ts";
import type { QueueRecords } from "./queue-records.ts";
import {
  batchKeyWrites,
  checkWriteTime,
  type WriteDependencies,
  type WriteOptions,
  type Written,
} from "./write-messages.ts";

export interface StageDependencies extends WriteDependencies {
  readonly loadLeases: LoadLeases;
}

/**
 * For each of its messages, an enqueue checks the dedupe keys of this many staged messages of the
 * same transaction and queue. Duplicates among older ones are detected at commit.
 */
const stagedKeyChecksMax = 100;

interface Joiner extends Pick<JoinOptions, "shared" | "caller"> {
  readonly txnId: string;
}

export interface Staging extends Joiner {
  /** The transaction's messages in the queue, oldest first. New ids must sort after them. */
  readonly stagedMessageIds: readonly string[];
  /** By the monotonic clock. */
  readonly startedMs: number;
}

/** @throws txn_conflict when the transaction is decided already */
export async function beginStaging(
  { transactions, clock }: StageDependencies,
  { namespace, queue }: QueueId,
  joiner: Joiner,
): Promise<Staging> {
  const startedMs = clock.monotonicMs();
  const prefix = messageKeyOf({ queue, messageId: "" });
  const participants = await transactions().joining.participants(joiner.txnId);
  const stagedMessageIds = participants
    .filter((one) => one.namespace === namespace && one.key.startsWith(prefix))
    .map(({ key }) => key.slice(prefix.length))
    .filter(isMessageId)
    .sort();
  return { ...joiner, stagedMessageIds, startedMs };
}

/** @throws txn_conflict, store errors */
export async function stageMessages(
  deps: StageDependencies,
  target: QueueId,
  messages: readonly Message[],
  options: Staging & Pick<WriteOptions, "ids" | "batch" | "check">,
): Promise<Written> {
  const { txnId, shared, caller, ids, batch, check, startedMs, stagedMessageIds } = options;
  const { transactions, records, clock } = deps;
  const holders = await records.change((view) => {
    return { kind: "keep", result: keyHolders(view, records, { ...options, target, messages }) };
  });
  const entries = messages.map((message, index): BatchEntry => {
    const messageId = ids[index] as string;
    const key = message.dedupe?.key;
    if (key === undefined) return messageId;
    const holder = holders.get(key);
    holders.set(key, holder ?? dedupeRecordOf({ messageId }, message, message.enqueuedAtMs));
    return holder ?? messageId;
  });
  const added = entries.flatMap((messageId, index) =>
    typeof messageId === "string" ? { at: { ...target, messageId }, index } : [],
  );
  const addresses = added.map(
    ({ at }) => ({ namespace: at.namespace, key: messageKeyOf(at), staged: true }) as const,
  );
  await deps.loadLeases(txnId, caller);
  // An implicit delivery keeps the transaction open. A server has many, and need search only once.
  const hasSearched = deps.store.capabilities.exclusive && stagedMessageIds.length > 0;
  const deliveryEndMs = hasSearched ? 0 : deps.directory.deliveriesEndMs(txnId);
  const { joining } = transactions();
  const keyRef = batch && records.batchKey(target, batch.key);
  const staged: Decide<Written> = (view) => {
    check?.();
    if (keyRef !== undefined) checkWriteTime(clock.monotonicMs() - startedMs, repeatMarginMs);
    const earlier = keyRef && view.read(keyRef);
    if (isTaken(earlier, view.nowMs)) {
      return { kind: "keep", result: { entries: earlier.batch ?? [], earlier } };
    }
    if (added.length === 0) return { kind: "keep", result: { entries } };
    // A staged message has no lease, so it keeps its transaction open for the default lease TTL.
    const expiresAtMs = Math.max(floorToSecond(view.nowMs) + deps.defaultTtlMs, deliveryEndMs);
    const joined = { addresses, expiresAtMs, shared, caller, sends: true } as const;
    joining.admit(view, txnId, caller);
    const enlisted = joining.joinWrites(view, txnId, joined);
    const writes = [
      ...(batch && keyRef ? batchKeyWrites(view, keyRef, batch, { messages, entries }) : []),
      ...added.map(({ at, index }) => records.created(view, at, messages[index] as Message)),
      ...enlisted,
      ...records.markPriorities(target, messages),
    ];
    return { kind: "write", writes, result: { entries } };
  };
  return joining.withEnlistment(() => records.change(staged));
}

interface KeyLookup extends Staging {
  readonly target: QueueId;
  readonly messages: readonly Message[];
}

/**
 * By dedupe key, the messages that already hold one: committed ones, or those of the same
 * transaction. Transactions do not see each other's keys; the first to commit wins.
 */
function keyHolders(
  view: View,
  records: QueueRecords,
  { target, messages, txnId, stagedMessageIds }: KeyLookup,
): Map<string, DedupeRecord> {
  const keys = messages.flatMap(({ dedupe }) => dedupe?.key ?? []);
  const holders = records.keyHolders(view, target, keys);
  if (keys.every((key) => holders.has(key))) return holders;
  const recent = stagedMessageIds
    .slice(-stagedKeyChecksMax * messages.length)
    .map((messageId) => ({ ...target, messageId }));
  for (const { at, current } of records.readAllIn(view, recent)) {
    const other = current?.message;
    if (!isStagedBy(other, txnId) || other.dedupe === undefined) continue;
    const { key } = other.dedupe;
    if (!holders.has(key)) holders.set(key, dedupeRecordOf(at, other, other.enqueuedAtMs));
  }
  return holders;
}
