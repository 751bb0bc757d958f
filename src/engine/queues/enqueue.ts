/**
 * Enqueue: reads the payload, then writes the message, its group's tail and its dedupe key in one
 * batch. In a transaction the message is staged instead, until the transaction is decided.
 */

import type { BodyIn, LockdCall } from "../../api/lockd.ts";
import { inlinePayloadBytesMax } from "../../api/message-batch.ts";
import { messageKeyOf } from "../../api/names.ts";
import type { EnqueueRequest, EnqueueResult } from "../../api/queues.ts";
import { ownedBytes } from "../../platform/bytes/buffers.ts";
import { oneChunk } from "../keys/state/body-intake.ts";
import type { Store } from "../ports/store.ts";
import type { Decide } from "../records/decision.ts";
import { type Discard, writeOrDiscard } from "../records/garbage.ts";
import { callStore } from "../store-failure.ts";
import { bodyAgeCheck } from "../sweep/orphans.ts";
import { floorToSecond, toSeconds } from "../time/seconds.ts";
import { type BatchEntry, type DedupeRecord, dedupeRecordOf } from "./groups-and-dedupe.ts";
import {
  instantMsMax,
  isMessageId,
  isStagedBy,
  type Message,
  type MessageLocator,
  makeVisible,
  nameOf,
  type Payload,
  payloadPrefix,
  type QueueId,
} from "./message.ts";
import type { JoinOptions } from "./message-transactions.ts";
import type { QueueRecords } from "./queue-records.ts";
import { type CheckedEnqueue, checkEnqueue, correlationOf } from "./requests.ts";
import { type WriteDependencies, writeMessages } from "./write-messages.ts";

export interface EnqueueDependencies extends WriteDependencies {
  readonly defaultNamespace: string;
  readonly discard: Discard;
  /** Awaited before a certificate joins a transaction, whose leases may predate this process. */
  readonly loadLeases: () => Promise<void> | undefined;
}

/**
 * Staged messages of the same transaction and queue that an enqueue checks for its dedupe key.
 * Duplicates among older ones are detected at commit.
 */
const stagedKeyChecksMax = 100;

/** @throws as checkEnqueue, txn_conflict, store errors */
export async function enqueue(
  deps: EnqueueDependencies,
  raw: EnqueueRequest,
  body: BodyIn,
  call: LockdCall,
): Promise<EnqueueResult> {
  const request = checkEnqueue(raw, deps.defaultNamespace);
  const { target, txnId, contentType } = request;
  const stagedMessageIds = txnId === undefined ? [] : await stagedIds(deps, txnId, target);
  const at: MessageLocator = { ...target, messageId: deps.ids.next(stagedMessageIds.at(-1)) };
  // Only a stream needs the signal, and reading `call.signal` may allocate one.
  const signal = body instanceof Uint8Array ? undefined : call.signal;
  const { size, location } = await storePayload(deps.store, at, body, signal);
  const correlationId = correlationOf(call.correlationId, () => deps.random.uuid());
  const payload = { size, contentType, location };
  const message = messageOf(request, payload, { correlationId, nowMs: deps.clock.wallMs() });
  const object = location.kind === "object" ? location.name : undefined;
  const checkAge = bodyAgeCheck(deps.clock, object);
  const record = async (): Promise<BatchEntry> => {
    if (txnId !== undefined) {
      const { shared } = request;
      const staging = { txnId, stagedMessageIds, shared, caller: call.caller, checkAge };
      return await stage(deps, at, message, staging);
    }
    const options = { ids: [at.messageId], sourceIds: [request.sourceId], check: checkAge };
    return (await writeMessages(deps, target, [message], options)).entries[0] as BatchEntry;
  };
  const entry = await writeOrDiscard(deps, object, record, (one) => typeof one === "string");
  const result = enqueueResultOf(deps, target, message, entry);
  return txnId === undefined ? result : { ...result, txnId };
}

export function enqueueResultOf(
  deps: EnqueueDependencies,
  { namespace, queue }: QueueId,
  message: Message,
  entry: BatchEntry,
): EnqueueResult {
  const isDuplicate = typeof entry !== "string";
  const of = isDuplicate ? entry : dedupeRecordOf({ messageId: entry }, message, 0);
  return {
    namespace,
    queue,
    messageId: of.messageId,
    attempts: 0,
    maxAttempts: of.maxAttempts,
    failureAttempts: 0,
    notVisibleUntilUnix: toSeconds(of.notVisibleUntilMs),
    visibilityTimeoutSeconds: of.visibilitySeconds ?? toSeconds(deps.defaultTtlMs),
    payloadBytes: of.payloadBytes,
    correlationId: of.correlationId,
    duplicate: isDuplicate,
  };
}

/** A small payload stays in memory for the record, a large one streams into an object. */
async function storePayload(
  store: Store,
  at: MessageLocator,
  body: BodyIn,
  signal: AbortSignal | undefined,
): Promise<Pick<Payload, "size" | "location">> {
  const isWhole = body instanceof Uint8Array;
  if (isWhole && body.length <= inlinePayloadBytesMax) return inline([body]);
  const head: Uint8Array[] = [];
  const source = (isWhole ? oneChunk(body) : body)[Symbol.asyncIterator]();
  let bytes = 0;
  let isDone = false;
  try {
    while (!isDone && bytes <= inlinePayloadBytesMax) {
      signal?.throwIfAborted();
      const next = await source.next();
      if (next.done === true) isDone = true;
      else {
        bytes += next.value.length;
        // Copied, because the source may reuse its buffer.
        head.push(isWhole ? next.value : Uint8Array.prototype.slice.call(next.value));
      }
    }
    if (isDone) return inline(head);
    const name = nameOf(payloadPrefix, at, at.messageId);
    async function* whole(): AsyncGenerator<Uint8Array> {
      yield* head;
      yield* { [Symbol.asyncIterator]: () => source };
    }
    const { size } = await callStore(() => store.putStream(name, whole(), signal));
    return { size, location: { kind: "object", name } };
  } finally {
    if (!isDone) await source.return?.().catch(() => undefined);
  }
}

/** Copies the bytes: the caller may reuse its buffer. */
function inline(chunks: readonly Uint8Array[]): Pick<Payload, "size" | "location"> {
  const bytes = ownedBytes(chunks);
  return { size: bytes.length, location: { kind: "inline", bytes } };
}

/**
 * The new message. In a transaction it is staged: stored under its final name but marked invisible,
 * with its delay, TTL and dedupe window not yet running. The commit removes the mark, and only then
 * does the message join its group and take its dedupe key; a rollback deletes it
 * (docs/decisions/0010-staged-messages.md).
 */
export function messageOf(
  request: CheckedEnqueue,
  payload: Payload,
  { correlationId, nowMs }: { readonly correlationId: string; readonly nowMs: number },
): Message {
  const { dedupe, ttlMs, delayMs, txnId } = request;
  const staged: Message = {
    enqueuedAtMs: nowMs,
    correlationId,
    payload,
    attributes: request.attributes,
    maxAttempts: request.maxAttempts,
    maxDeliveries: request.maxDeliveries,
    priority: request.priority,
    defaultVisibilityMs: request.defaultVisibilityMs,
    expiresAtMs: undefined,
    dedupe: dedupe && { key: dedupe.key, untilMs: instantMsMax },
    group: request.group,
    attempts: 0,
    failureAttempts: 0,
    fencingToken: 0,
    // Servers before 0.1.0 on the same store ignore `staged`; this hides the message from them too.
    notVisibleUntilMs: instantMsMax,
    visibilityMs: 0,
    staged: { txnId: txnId ?? "", delayMs, ttlMs, dedupeWindowMs: dedupe?.windowMs ?? 0 },
  };
  return txnId === undefined ? { ...makeVisible(staged, nowMs), committedBy: undefined } : staged;
}

/**
 * Ids of the messages of one queue that take part in a transaction, oldest first.
 * @throws txn_conflict when it is decided already
 */
async function stagedIds(
  { transactions }: EnqueueDependencies,
  txnId: string,
  { namespace, queue }: QueueId,
): Promise<readonly string[]> {
  const prefix = messageKeyOf({ queue, messageId: "" });
  const participants = await transactions().joining.participants(txnId);
  return participants
    .filter((one) => one.namespace === namespace && one.key.startsWith(prefix))
    .map(({ key }) => key.slice(prefix.length))
    .filter(isMessageId)
    .sort();
}

/** A transaction, and the ids of its messages in the queue. */
interface Staging {
  readonly txnId: string;
  readonly stagedMessageIds: readonly string[];
}

/**
 * Writes the staged message and its entry in the transaction's record in one write batch.
 * @throws txn_conflict, store errors
 */
async function stage(
  deps: EnqueueDependencies,
  at: MessageLocator,
  message: Message,
  staging: Staging & Pick<JoinOptions, "shared" | "caller"> & { checkAge(): void },
): Promise<BatchEntry> {
  const { txnId, stagedMessageIds, shared, caller, checkAge } = staging;
  const { transactions, records } = deps;
  const { dedupe } = message;
  const first = dedupe && (await holderOf(records, at, dedupe.key, { txnId, stagedMessageIds }));
  if (first !== undefined) return first;
  if (caller !== undefined) await deps.loadLeases();
  const { joining } = transactions();
  const staged: Decide<BatchEntry> = (view) => {
    checkAge();
    // A staged message has no lease, so it keeps its transaction open for the default lease TTL.
    const expiresAtMs = floorToSecond(view.nowMs) + deps.defaultTtlMs;
    const addresses = [{ namespace: at.namespace, key: messageKeyOf(at), staged: true } as const];
    const options = { addresses, expiresAtMs, shared, caller, sends: true } as const;
    joining.admit(view, txnId, caller);
    const enlisted = joining.joinWrites(view, txnId, options);
    const writes = [records.created(view, at, message), ...enlisted];
    return { kind: "write", writes, result: at.messageId };
  };
  return joining.withEnlistment(() => records.change(staged));
}

/**
 * The message that already holds the dedupe key: a committed one, or one of the same transaction.
 * Transactions do not see each other's keys; the first to commit wins.
 */
async function holderOf(
  records: QueueRecords,
  target: QueueId,
  key: string,
  { txnId, stagedMessageIds }: Staging,
): Promise<DedupeRecord | undefined> {
  const committed = await records.keyHolder(target, key);
  if (committed !== undefined) return committed;
  for (const messageId of stagedMessageIds.slice(-stagedKeyChecksMax)) {
    const other = (await records.read({ ...target, messageId }))?.message;
    if (!isStagedBy(other, txnId) || other.dedupe?.key !== key) continue;
    return dedupeRecordOf({ messageId }, other, other.enqueuedAtMs);
  }
  return undefined;
}
