/** `lockd watch -q`: whether a queue has a message. */

import { LockdTimeoutError } from "../../api/errors.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import type { QueueAddress, Queues } from "../../api/queues.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { mayRetry, reconnectPauseMs } from "../../client/queue/reconnect.ts";
import { firstGiven, parseTimeLimit } from "../../platform/values.ts";
import { Flags, type Given } from "../flags.ts";
import { type FormFlags, note, writeOut } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { pauseOrAbort } from "../pause.ts";
import { queueInput, wholeInput } from "../queue/queue-input.ts";
import type { watchFlags } from "./watch.ts";

/** The flags of `lockd watch` for watching a queue's head. */
export const watchedQueueFlags = {
  queue: Flags.string({
    char: "q",
    description: "whether a queue has a message; JSON [env: LOCKD_QUEUE_NAME]",
  }),
  "until-available": Flags.boolean({ description: "with -q: end when there is a message" }),
  "wait-timeout": Flags.string({ description: "with -q: give up after so long, exit code 10" }),
} as const;

export interface WatchedQueue {
  readonly address: QueueAddress;
  /** Exit after this many events; undefined for no limit. */
  readonly count: number | undefined;
  readonly untilAvailable: boolean;
  readonly waitTimeoutMs: number | undefined;
  readonly asText: boolean;
}

/**
 * Undefined when no queue is watched. `subjects` are the values of the other things one can watch;
 * `LOCKD_QUEUE_NAME` applies only when none of them is given.
 * @throws UsageError
 */
export function watchedQueue(
  flags: Given<typeof watchedQueueFlags & typeof watchFlags> & FormFlags,
  subjects: readonly (string | boolean | undefined)[],
  env: NodeJS.ProcessEnv,
): WatchedQueue | undefined {
  const isNamed = subjects.some((subject) => subject !== undefined && subject !== false);
  const named = firstGiven(flags.queue);
  if (named !== undefined && isNamed) {
    throw new UsageError("watch one of: a key, --prefix, --queue, --messages, --txn, --all");
  }
  const waitTimeout = flags["wait-timeout"] ?? flags.for;
  if (isNamed || firstGiven(named, env.LOCKD_QUEUE_NAME) === undefined) {
    if (flags["until-available"] !== true && flags["wait-timeout"] === undefined) return undefined;
    throw new UsageError("--until-available and --wait-timeout need --queue");
  }
  return {
    address: queueInput(flags, undefined, env),
    count: wholeInput(flags.count, "--count", 1),
    untilAvailable: flags["until-available"] === true,
    waitTimeoutMs:
      waitTimeout === undefined ? undefined : parseTimeLimit(waitTimeout, "--wait-timeout"),
    asText: flags.output === "text" && flags.json !== true,
  };
}

/**
 * Prints events until the exit condition is met, reconnecting after transient failures.
 * @throws timeout, the signal's reason, permanent server errors
 */
export async function watchQueue(
  queues: Pick<Queues, "watch">,
  watched: WatchedQueue,
  call: { readonly signal: AbortSignal; readonly correlationId: string | undefined },
): Promise<void> {
  const { waitTimeoutMs, count = Number.POSITIVE_INFINITY, asText } = watched;
  const limit = new AbortController();
  const timeUp = (): void => {
    const message = "what was waited for did not happen within --wait-timeout";
    limit.abort(new LockdTimeoutError("timeout", message, { operation: "watch" }));
  };
  const timer = !waitTimeoutMs ? undefined : setTimeout(timeUp, waitTimeoutMs);
  const signal = AbortSignal.any([call.signal, limit.signal]);
  let seen = 0;
  let last = "";
  try {
    for (let failures = 0; ; failures += 1) {
      try {
        for await (const event of await queues.watch(watched.address, { ...call, signal })) {
          failures = 0;
          const { changedAtUnix, available, headMessageId } = event;
          // Each connection starts with the current state, which may already have been printed.
          const state = `${available} ${headMessageId ?? "-"}`;
          if (state !== last) {
            last = state;
            seen += 1;
            const json = (): string => JSON.stringify(writeFields(queueCalls.watch.answer, event));
            await writeOut(asLines(asText ? `${changedAtUnix} ${state}` : json()));
          }
          if ((watched.untilAvailable && available) || seen >= count) return;
          // Who does not wait has now seen how things are.
          if (waitTimeoutMs !== 0) continue;
          if (!watched.untilAvailable && watched.count === undefined) return;
          timeUp();
          signal.throwIfAborted();
        }
      } catch (error) {
        signal.throwIfAborted();
        if (!mayRetry(error) || waitTimeoutMs === 0) throw error;
        if (failures === 0) note(`lockd watch: ${reasonOf(error)}`);
      }
      await pauseOrAbort(reconnectPauseMs(failures), signal);
      signal.throwIfAborted();
    }
  } finally {
    clearTimeout(timer);
  }
}
