/**
 * Finds out what became of a job, and waits for it to finish. A job is a message, a dead letter or
 * an outcome, and every step from one to another is one write.
 */
import { failure } from "../../api/errors.ts";
import type { FinishedJob, OutcomeRequest, OutcomeResult } from "../../api/job-outcomes.ts";
import { parsePassThrough } from "../../api/json-text.ts";
import type { LockdCall } from "../../api/lockd.ts";
import { pause } from "../../ports/clock.ts";
import { type ApplyResult, type Store, StoreFailure } from "../../ports/store.ts";
import { present } from "../keys/checked-requests.ts";
import { afterClockSteps } from "../records/record-kind.ts";
import { callStore } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import { topics } from "../topics.ts";
import type { ConsumerDependencies } from "./dequeue.ts";
import { outcomeCodec, outcomePrefix } from "./kept-outcomes.ts";
import {
  deadLetterPrefix,
  describeMessage,
  isCancelled,
  isLeased,
  isMessageId,
  isPastTtl,
  type Message,
  type MessageLocator,
  messagePrefix,
  nameOf,
} from "./message.ts";
import { currentMessage, decodeMessage } from "./message-codec.ts";
import { checkMessageId, checkQueue } from "./requests.ts";

const waitSecondsMax = 30;

/** Milliseconds between reads if others may write to the store, and it reports no changes. */
const pollMs = 500;

/** @throws outcome_not_found, queue_busy, shutdown_draining, validation and store errors */
export async function findOutcome(
  deps: ConsumerDependencies,
  request: OutcomeRequest,
  call: LockdCall,
): Promise<OutcomeResult> {
  const { store, clock, directory, drained } = deps;
  const target = checkQueue(request, deps.defaultNamespace);
  if (present(request.messageId) === "") throw failure("missing_fields", "missing: message_id");
  const at = { ...target, messageId: checkMessageId(present(request.messageId)) };
  const { waitSeconds = 0 } = request;
  if (!(waitSeconds >= 0 && waitSeconds <= waitSecondsMax)) {
    throw failure("invalid_queue_option", `wait_seconds: must be from 0 to ${waitSecondsMax}`);
  }
  if (waitSeconds === 0) return { finished: await readJob(deps, at) };
  const endMs = clock.monotonicMs() + waitSeconds * 1000;
  const isTold = store.capabilities.exclusive || store.capabilities.watch;
  const signals = [drained, call.waitSignal ?? call.signal];
  let changed = new AbortController();
  const wake = (): void => changed.abort();
  const leave = directory.streams.take({ caller: call.caller });
  const unwatch = deps.records.jobWaiters.add(at.messageId, wake);
  const subscription = store.log?.notifications?.subscribe(topics.job(at), wake, pollMs);
  for (const signal of signals) signal?.addEventListener("abort", wake);
  try {
    for (; ; changed = new AbortController()) {
      const finished = await readJob(deps, at);
      const leftMs = endMs - clock.monotonicMs();
      if (finished !== undefined || leftMs <= 0) return { finished };
      deps.refuseWhenDraining();
      for (const signal of signals) signal?.throwIfAborted();
      await pause(clock, isTold ? leftMs : Math.min(leftMs, pollMs), changed.signal);
    }
  } finally {
    for (const signal of signals) signal?.removeEventListener("abort", wake);
    subscription?.close();
    unwatch();
    leave();
  }
}

/** Undefined if the job has not finished. @throws outcome_not_found, store errors */
function readJob(deps: ConsumerDependencies, at: MessageLocator): Promise<FinishedJob | undefined> {
  const { store, clock } = deps;
  const { messageId } = at;
  const nameIn = (prefix: string): string => nameOf(prefix, at, messageId);
  const names = [nameIn(messagePrefix), nameIn(deadLetterPrefix), nameIn(outcomePrefix)] as const;
  return callStore(async () => {
    while (isMessageId(messageId)) {
      const found = await store.getMany(names);
      const [queued, dead, kept] = found;
      if (kept !== undefined) {
        const { value } = outcomeCodec.decode(names[2], kept.bytes);
        if (afterClockSteps(outcomeCodec, value, clock).kept.endsMs <= clock.wallMs()) break;
        const result = value.result === undefined ? undefined : parsePassThrough(value.result);
        const { state, droppedResult } = value;
        const job = { ...jobFields(at, value, value.finishedAtMs), state, result };
        return droppedResult === undefined ? job : { ...job, droppedResult };
      }
      if (queued && mayFinish(currentMessage(names[0], queued.bytes, clock), clock.wallMs())) {
        return undefined;
      }
      if (dead !== undefined) {
        const { diedAtMs = 0, lastError, ...letter } = decodeMessage(names[1], dead.bytes).message;
        return { ...jobFields(at, letter, diedAtMs), state: "dead", lastError };
      }
      const missing = names.filter((_, index) => found[index] === undefined);
      const check = await checkAbsent(store, missing).catch(unlessUnwritable);
      if (check === undefined || check.kind === "applied") break;
      if (check.kind === "unknown") throw new StoreFailure("unavailable", String(check.cause));
    }
    throw await goneError(deps, at);
  });
}

/** A transaction may have committed the ack of a delivery that has expired since. */
function mayFinish(message: Message, nowMs: number): boolean {
  if (isCancelled(message)) return false;
  return !isPastTtl(message, nowMs) || isLeased(message, nowMs) || message.lease?.explicit === true;
}

function jobFields(
  { messageId }: MessageLocator,
  { attempts, enqueuedAtMs }: Pick<Message, "attempts" | "enqueuedAtMs">,
  finishedAtMs: number,
) {
  const finishedAtUnix = toSeconds(finishedAtMs);
  return { messageId, attempts, enqueuedAtUnix: toSeconds(enqueuedAtMs), finishedAtUnix };
}

/**
 * Reads can miss a record that moves between two names. A batch that changes nothing checks all
 * names at the same instant.
 */
export function checkAbsent(store: Store, names: readonly string[]): Promise<ApplyResult> {
  return store.apply(names.map((name) => ({ kind: "delete", name, when: { kind: "absent" } })));
}

/** Nothing moves in a store that takes no writes. */
function unlessUnwritable(error: unknown): undefined {
  if (error instanceof StoreFailure && ["full", "read_only"].includes(error.kind)) return undefined;
  throw error;
}

async function goneError({ records }: ConsumerDependencies, at: MessageLocator): Promise<Error> {
  const keepSeconds = await records.outcomes.read(at);
  const why =
    keepSeconds === undefined
      ? "check the queue's name; it keeps no outcomes without queue set --keep or queues.setKeep"
      : `it never existed, has expired, or finished over ${keepSeconds} s ago or before --keep; ` +
        "or it was purged, or a commit merged it into the message of its unique key";
  return failure("outcome_not_found", `${describeMessage(at)} is gone without an outcome: ${why}`);
}
