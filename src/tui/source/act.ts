/** Carries out an action that the user has confirmed. */

import { pagesOf } from "../../api/call.ts";
import { failure } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { literalKey } from "../../api/names.ts";
import type { DeadLetter, DeadLetterSelection } from "../../api/queues.ts";
import { retryText } from "../../cli/queue/retry.ts";
import { BulkChange } from "../../client/queue/bulk-change.ts";
import { describeFailure, plural } from "../../platform/text.ts";
import type { Action, QueueName } from "./dashboard-source.ts";

/** Dead letters that a redrive or purge reads in one call. */
const deadLettersPerPage = 50;

type Release = Action & { readonly kind: "release" };
type LetterChange = Action & { readonly kind: "redrive" | "purge" };

async function release(lockd: Lockd, { lease, count = 1 }: Release, signal: AbortSignal) {
  const { namespace, key, leaseId, txnId, fencingToken } = lease;
  const name = `${namespace}/${key}`;
  const ended = `nothing was changed: that lease of ${name} had ended`;
  // The release rolls back the whole transaction, which may have more participants than the user
  // confirmed.
  const txn = await lockd.transactions.explain({ txnId }, { signal }).catch(() => undefined);
  // A release also succeeds for a lease that has expired, or that its holder has released.
  const now = await lockd.status({ namespace, key: literalKey(lease) }, { signal });
  if (!now.held || now.leaseId !== leaseId) return ended;
  const all = txn?.state === "pending" ? txn.participants : [];
  const participants =
    1 + all.filter((one) => one.namespace !== namespace || one.key !== key).length;
  if (participants > count) {
    const detail = `nothing was changed: its transaction has ${participants} keys or messages`;
    throw failure("txn_conflict", `${detail}; lockd txn rollback ${txnId} ends them all`);
  }
  const address = { namespace, key, leaseId, txnId, fencingToken, forced: "1" };
  const { released } = await lockd.release({ ...address, rollback: true }, { signal });
  if (!released) return ended;
  return `released ${name}${count > 1 ? " and the rest of its transaction" : ""}`;
}

/** Redrives or purges, page by page, the dead letters that the user confirmed. */
async function changeLetters(lockd: Lockd, action: LetterChange, signal: AbortSignal) {
  const { namespace, queue, kind, messageId, count, isAtLeast, diedByUnix = Infinity } = action;
  const letters = new BulkChange(queue, "letters");
  const change = async (which: DeadLetterSelection): Promise<void> => {
    const step = await lockd.queues[kind]({ namespace, queue, ...which }, { signal });
    letters.add(step.changed, step);
  };
  if (messageId !== undefined) {
    await change({ messageId });
    return letters.finish();
  }
  let left = isAtLeast ? Infinity : count;
  let cursor: string | undefined;
  do {
    const query = { namespace, queue, cursor, limit: deadLettersPerPage };
    const page = await lockd.queues.deadLetters(query, { signal });
    const counted = page.letters
      .filter(({ diedAtUnix }) => diedAtUnix <= diedByUnix)
      .slice(0, left);
    // Name each by its id: a call for the whole queue would include newer dead letters.
    const changeOne = ({ messageId }: DeadLetter) => change({ messageId }).catch(unlessGone);
    // A group must keep its order, so its letters are redriven one at a time.
    const runs = Map.groupBy(counted, (letter) => (kind === "redrive" && letter.group) || letter);
    await Promise.all(
      [...runs.values()].map(async (run) => {
        for (const letter of run) await changeOne(letter);
      }),
    );
    left -= counted.length;
    cursor = page.cursor;
  } while (cursor !== undefined && left > 0);
  return letters.finish();
}

function unlessGone(error: unknown): void {
  if (describeFailure(error).code !== "message_not_found") throw error;
}

async function purgeMessages(
  lockd: Lockd,
  { namespace, queue }: QueueName,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  const read = (cursor?: string) =>
    lockd.queues.purgeMessages({ namespace, queue, cursor }, { signal });
  const purge = new BulkChange(queue, "messages");
  let inFlight = 0;
  const done = () => `deleted ${plural(purge.count, "message")} of ${namespace}/${queue}`;
  for await (const page of pagesOf(read)) {
    purge.add(page.purged, page);
    inFlight += page.inFlight;
    onProgress(`${done()} so far`);
  }
  purge.finish();
  return inFlight === 0 ? done() : `${done()}; left ${inFlight} in flight`;
}

async function retryAll(
  lockd: Lockd,
  { namespace, queue }: QueueName,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  const read = (cursor?: string) =>
    lockd.queues.retry({ namespace, queue, all: true, cursor }, { signal });
  const retry = new BulkChange(queue, "messages");
  const done = () => `made ${plural(retry.count, "message")} of ${namespace}/${queue} due`;
  for await (const page of pagesOf(read)) {
    retry.add(page.retried, page);
    onProgress(`${done()} so far`);
  }
  retry.finish();
  return `${done()} now`;
}

/** Resolves with a sentence for the footer. */
export async function act(
  lockd: Lockd,
  action: Action,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  if (action.kind === "release") return await release(lockd, action, signal);
  const { namespace, queue } = action;
  const name = `${namespace}/${queue}`;
  switch (action.kind) {
    case "pause":
    case "resume": {
      const paused = action.kind === "pause";
      await lockd.queues.configure({ namespace, queue, paused }, { signal });
      return `${action.kind}d ${name}`;
    }
    case "cancel": {
      const { messageId } = action;
      const { state } = await lockd.queues.cancel({ namespace, queue, messageId }, { signal });
      return `cancelled a message of ${name} that was ${state.replace("_", " ")}`;
    }
    case "retry": {
      const { messageId } = action;
      const result = await lockd.queues.retry({ namespace, queue, messageId }, { signal });
      return `a message of ${name}: ${retryText(result)}`;
    }
    case "retryAll":
      return await retryAll(lockd, action, signal, onProgress);
    case "purgeMessages":
      return await purgeMessages(lockd, action, signal, onProgress);
    default: {
      const changed = plural(await changeLetters(lockd, action, signal), "dead letter");
      return `${action.kind === "redrive" ? "put back" : "deleted"} ${changed} of ${name}`;
    }
  }
}
