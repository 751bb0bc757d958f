/**
 * Removes messages at an operator's request: one (cancel), or all that wait (purge).
 *
 * A message is deleted with its payload and state, except where that would let the next message of
 * its group start too early: behind another message, or while a consumer may still work on it. It
 * is then marked as expired, and leaves in its turn like any expired message.
 *
 * A delivery in a transaction is never taken from under a commit. A cancel rolls the transaction
 * back first, and fails if a commit was faster.
 */
import { failure } from "../../api/errors.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { messageKeyOf } from "../../api/names.ts";
import type * as api from "../../api/queues.ts";
import { lowSpace } from "../../ports/store-space.ts";
import { present } from "../keys/checked-requests.ts";
import { also, BatchBuilder, type Decision, type View, writesOf } from "../records/decision.ts";
import { isDamage } from "../store-failure.ts";
import { changeWithLookups, type RemovalDependencies } from "./deliver.ts";
import {
  cancelledExpiryMs,
  describeMessage,
  isLeased,
  isPinned,
  isQueued,
  type Message,
  type MessageIds,
  type MessageLocator,
  predecessorsOf,
} from "./message.ts";
import { isBatchFailure, messagePage } from "./message-pages.ts";
import type { MessageRead } from "./message-records.ts";
import { stateOf } from "./peek.ts";
import { checkMessageId, checkQueue } from "./requests.ts";
import { type Lookups, requeued } from "./transitions.ts";

export interface CancelDependencies extends RemovalDependencies {
  readonly defaultNamespace: string;
  readonly ids: MessageIds;
}

interface PurgeDependencies extends CancelDependencies {
  /** Set for a purge that has to free space. */
  readonly skipsOutcomes?: boolean;
}

/**
 * With less than this left for new data, a purge counts as the way out of a full disk. That figure
 * rises by megabytes once the refused writers rest, so zero would not do.
 */
const fullDiskBytes = 64 * 1024 * 1024;

/** Messages in one write batch of a purge. Each takes two steps if it has a state. */
const purgeBatchMax = 125;

/** The same if each leaves an outcome too. */
const keptPurgeBatchMax = 83;

/** Rollbacks of one cancel, if other transactions keep taking the message. */
const rollbacksMax = 8;

/** The writes that remove a message. Until `busyUntilMs` a consumer may still be working on it. */
function cancelStep<Result>(
  { records, skipsOutcomes }: PurgeDependencies,
  view: View,
  { seen, busyUntilMs }: { readonly seen: MessageRead; readonly busyUntilMs: number },
  result: Result,
): Decision<Result> {
  const message = seen.current?.message;
  if (message === undefined) return { kind: "keep", result };
  const isBehind = predecessorsOf(message).some(
    (messageId) => records.readIn(view, { ...seen.at, messageId }).current !== undefined,
  );
  const isAlone = message.group === undefined && message.unique === undefined;
  const outcome = skipsOutcomes ? [] : records.outcomes.finish(view, seen.at, message, "cancelled");
  if (!isBehind && (isAlone || busyUntilMs <= view.nowMs)) {
    return also(records.toWrites(view, seen, { kind: "delete", isCancel: true, result }), outcome);
  }
  const next = { ...requeued(message, busyUntilMs), expiresAtMs: cancelledExpiryMs };
  return also(records.toWrites(view, seen, { kind: "put", next, result }), outcome);
}

/** @throws message_not_found, txn_conflict, txn_prepared, txn_pending, store errors */
export async function cancelMessage(
  deps: CancelDependencies,
  request: api.CancelRequest,
  { caller }: LockdCall,
): Promise<api.CancelResult> {
  const target = checkQueue(request, deps.defaultNamespace);
  if (present(request.messageId) === "") throw failure("missing_fields", "missing: message_id");
  const at = { ...target, messageId: checkMessageId(present(request.messageId)) };
  const lookups: Lookups = {};
  let busyUntilMs = 0;
  for (let rollbacks = 0; rollbacks <= rollbacksMax; rollbacks += 1) {
    const found = await changeWithLookups<Removal>(deps, at, lookups, (view, seen) => {
      const message = seen.current?.message;
      if (!isQueued(message)) throw failure("message_not_found", `no ${describeMessage(at)}`);
      const isHeld = isLeased(message, view.nowMs);
      if (isHeld && message.lease?.explicit && message.lease.id !== lookups.resolvedLeaseId) {
        return { kind: "keep", result: { kind: "in transaction", message } };
      }
      const untilMs = isHeld ? message.notVisibleUntilMs : busyUntilMs;
      const state = busyUntilMs > 0 ? "in_flight" : stateOf(message, view.nowMs);
      return cancelStep(deps, view, { seen, busyUntilMs: untilMs }, { kind: "removed", state });
    });
    if (found.kind === "removed") return { state: found.state };
    if (found.kind !== "in transaction") break;
    await rollBack(deps, at, found.message, caller);
    lookups.resolvedLeaseId = found.message.lease?.id;
    busyUntilMs = found.message.notVisibleUntilMs;
  }
  throw failure("txn_pending", `${describeMessage(at)} is held by an undecided transaction`);
}

type Removal =
  | ({ readonly kind: "removed" } & api.CancelResult)
  | { readonly kind: "in transaction"; readonly message: Message };

/** Rolls back a delivery's transaction, and hides the message for the rest of the lease. */
async function rollBack(
  { records, transactions, clock }: CancelDependencies,
  at: MessageLocator,
  message: Message,
  caller: LockdCall["caller"],
): Promise<void> {
  const { id = "", txnId = "" } = message.lease ?? {};
  if (isPinned(message)) {
    throw failure("txn_prepared", `${describeMessage(at)} is in prepared transaction ${txnId}`);
  }
  const expiresAtMs = message.notVisibleUntilMs;
  const delayMs = expiresAtMs - clock.wallMs();
  const addresses = [{ namespace: at.namespace, key: messageKeyOf(at) }];
  records.nacksUnderWay.set(id, { intent: "defer", lastError: undefined, delayMs });
  await transactions()
    .settleDelivery(txnId, "rollback", { addresses, expiresAtMs, caller })
    .finally(() => records.nacksUnderWay.delete(id));
}

/**
 * Purges one page of the messages that were there at the first call. Once the disk was full, the
 * cursor says so, or outcomes would take all the space that the later pages free.
 */
export async function purgeMessages(
  deps: CancelDependencies,
  request: api.PurgeRequest,
): Promise<api.PurgeResult> {
  const target = checkQueue(request, deps.defaultNamespace);
  const { spaceLeftBytes = fullDiskBytes } = lowSpace(deps.store);
  const skipsOutcomes = request.cursor?.endsWith("/full") || spaceLeftBytes < fullDiskBytes;
  const { messages, damaged, cursor } = await messagePage(deps, target, request.cursor);
  const nowMs = deps.clock.wallMs();
  const waiting = messages.flatMap(({ at, message }) => (isLeased(message, nowMs) ? [] : at));
  const outcomes: Purged[] = request.dryRun === true ? waiting.map(() => "removed") : [];
  const batchMax = (await deps.records.outcomes.read(target)) ? keptPurgeBatchMax : purgeBatchMax;
  while (outcomes.length < waiting.length) {
    const batch = waiting.slice(outcomes.length, outcomes.length + batchMax);
    outcomes.push(...(await purgeBatch({ ...deps, skipsOutcomes }, batch, damaged)));
  }
  const count = (kind: Purged): number => outcomes.filter((one) => one === kind).length;
  return {
    purged: count("removed"),
    inFlight: messages.length - waiting.length + count("held"),
    damaged,
    cursor: cursor && skipsOutcomes ? `${cursor}/full` : cursor,
  };
}

/** `held`: by a consumer or a transaction. `gone`: no longer waiting, or damaged. */
type Purged = "removed" | "held" | "gone";

function purgeStep(deps: PurgeDependencies, view: View, seen: MessageRead) {
  const message = seen.current?.message;
  if (isQueued(message) && !isLeased(message, view.nowMs)) {
    return cancelStep<{ kind: Purged }>(deps, view, { seen, busyUntilMs: 0 }, { kind: "removed" });
  }
  return { kind: "keep", result: { kind: isQueued(message) ? "held" : "gone" } } as const;
}

/** One outcome for each message. They go in one write batch if possible, else one by one. */
async function purgeBatch(
  deps: PurgeDependencies,
  messages: readonly MessageLocator[],
  damaged: api.DamagedLetter[],
): Promise<readonly Purged[]> {
  const together = await deps.records
    .change((view) => {
      const batch = new BatchBuilder(view);
      const result = deps.records.readAllIn(view, messages).map((seen) => {
        // The transaction of an expired delivery has to be looked up first.
        if (seen.current?.message.lease?.explicit === true) return undefined;
        // The next occurrence of a schedule needs a successor.
        if (seen.current?.message.nextOf !== undefined) return undefined;
        const decision = purgeStep(deps, batch, seen);
        batch.add(writesOf(decision));
        return decision.kind === "refuse" ? undefined : decision.result.kind;
      });
      return { kind: "write", writes: batch.writes, result };
    })
    .catch((error: unknown) => {
      if (isBatchFailure(error)) return [];
      throw error;
    });
  const alone = async (at: MessageLocator): Promise<Purged> => {
    try {
      const { kind } = await changeWithLookups<{ kind: Purged }>(deps, at, {}, (view, seen) =>
        purgeStep(deps, view, seen),
      );
      return kind === "removed" || kind === "gone" ? kind : "held";
    } catch (error) {
      if (!isDamage(error)) throw error;
      damaged.push({ messageId: at.messageId, detail: (error as Error).message });
      return "gone";
    }
  };
  return Promise.all(messages.map((at, index) => together[index] ?? alone(at)));
}
