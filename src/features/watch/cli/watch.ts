/** `lockd watch`: prints change events, or whether a queue has a message, as they arrive. */
import { LockdTimeoutError } from "../../../api/errors.ts";
import { printJson } from "../../../api/json-text.ts";
import type { ChangeEvent, ChangeKind, Observation } from "../../../api/observation.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { observationCalls } from "../../../api/operations/observation.ts";
import { queueCalls } from "../../../api/operations/queues.ts";
import type { QueueAddress, Queues } from "../../../api/queues.ts";
import { reasonOf, UsageError } from "../../../api/usage-error.ts";
import { Flags, keyFlags, type ParsedFlags } from "../../../cli/flags.ts";
import { type FormatFlags, formatOf, note, writeOut } from "../../../cli/output/output.ts";
import { asLines } from "../../../cli/output/plain-text.ts";
import { queueFlags, queueInput, wholeInput } from "../../../cli/queue/queue-input.ts";
import { reconnecting } from "../../../client/queue/reconnect.ts";
import { SystemClock } from "../../../platform/clock.ts";
import { plainText } from "../../../platform/text.ts";
import { firstGiven, parseTimeLimit, parseWhole } from "../../../platform/values.ts";

/** The flags for watching change events. */
export const watchFlags = {
  ...keyFlags,
  namespace: queueFlags.namespace,
  prefix: Flags.string({ description: "all keys that start with this" }),
  messages: Flags.string({ description: "what happens to the messages of a queue" }),
  txn: Flags.string({ description: "all that happens under a transaction id, an xid" }),
  all: Flags.boolean({
    description: "all keys; messages and transactions only with a server; -n for one namespace",
  }),
  "from-version": Flags.string({
    description: "first show existing states whose version is above this; 0 for all",
  }),
  after: Flags.string({ description: "resume after this event id, as printed by --json" }),
  count: Flags.string({ description: "exit after this many events" }),
  for: Flags.string({
    description: "end after this time; exit code 10 if --count was not reached",
  }),
  output: Flags.string({ char: "o", options: ["text", "json"] }),
} as const;

/** @throws UsageError unless exactly one thing is watched */
export function watchOptionsOf(
  flags: ParsedFlags<typeof watchFlags> & FormatFlags,
  argument: string | undefined,
) {
  const key = firstGiven(argument, flags.key);
  const { prefix, messages: queue, txn } = flags;
  const subjects = [key, prefix, queue, txn, flags.all === true ? "all" : undefined];
  if (subjects.filter((subject) => subject !== undefined).length !== 1) {
    throw new UsageError("watch one of: a key, --prefix, --queue, --messages, --txn, --all");
  }
  const from = flags["from-version"];
  // For keys and prefixes, commits are followed without gaps.
  const keepsStates = key !== undefined || prefix !== undefined;
  if (from !== undefined && !keepsStates) {
    throw new UsageError("--from-version needs a key or --prefix");
  }
  return {
    request: {
      namespace: firstGiven(flags.namespace),
      key,
      prefix,
      queue,
      txnId: txn,
      after: firstGiven(flags.after),
      fromVersion: from === undefined ? undefined : parseWhole(from, "--from-version", 0),
    },
    count: flags.count === undefined ? undefined : parseWhole(flags.count, "--count", 1),
    limitMs: flags.for === undefined ? undefined : parseTimeLimit(flags.for, "--for"),
    keepsStates,
    asJson: formatOf(flags) === "json",
  };
}

/** @throws Interrupted, LockdTimeoutError when fewer than `count` events arrived in time */
export async function showChanges(
  observation: Observation,
  watch: ReturnType<typeof watchOptionsOf>,
  call: { readonly signal: AbortSignal; readonly correlationId: string | undefined },
  onReady: () => void,
): Promise<void> {
  const { followChanges } = await import("../client/follow-changes.ts");
  const { request, count, limitMs, keepsStates, asJson } = watch;
  const over = new AbortController();
  const limit = !limitMs ? undefined : setTimeout(() => over.abort(), limitMs);
  const follow = {
    clock: new SystemClock(),
    signal: AbortSignal.any([call.signal, over.signal]),
    correlationId: call.correlationId,
    onInterruption: (error: unknown) =>
      note(`watching again: ${error instanceof Error ? error.message : "the stream ended"}`),
  };
  let shown = 0;
  try {
    for await (const event of followChanges(observation, request, follow)) {
      if (event.kind === "ready") {
        // With `--no-wait`, stop here: the states that `--from-version` asks for have been printed.
        if (limitMs === 0) break;
        onReady();
        continue;
      }
      // Awaiting the write bounds memory; the server counts the events that a slow reader misses.
      if (asJson) {
        const json = writeFields(observationCalls.changes.response, event);
        await writeOut(`${printJson({ id: event.id, ...json })}\n`);
      } else if (event.kind === "missed") note(missedText(event, keepsStates));
      else await writeOut(asLines(changeLine(event)));
      if (event.kind !== "missed") shown += 1;
      if (shown === count) return;
    }
  } finally {
    clearTimeout(limit);
  }
  call.signal.throwIfAborted();
  if (count === undefined) return;
  const message = `${shown} of ${count} events came in time`;
  throw new LockdTimeoutError("timeout", message, { operation: "watch" });
}

const words: Readonly<Record<ChangeKind, string>> = {
  ready: "ready",
  missed: "missed",
  lease_granted: "granted",
  lease_renewed: "renewed",
  lease_released: "released",
  lease_expired: "EXPIRED",
  state_committed: "committed",
  state_removed: "removed",
  queue_enqueued: "enqueued",
  queue_delivered: "delivered",
  queue_settled: "settled",
  queue_dead: "DEAD",
  txn_decided: "decided",
};

const wordWidth = 9;

/** `12:03:04.123Z  granted    default/orders  worker-1  token 7  until 12:03:34Z` */
export function changeLine(event: ChangeEvent): string {
  const parts = [timeText(event.atUnixMs), words[event.kind].padEnd(wordWidth), subject(event)];
  return [...parts, ...details(event)].filter((part) => part !== "").join("  ");
}

function subject({ namespace, key, queue, messageId, txnId }: ChangeEvent): string {
  if (queue !== undefined) return [namespace, queue, messageId].filter(Boolean).join("/");
  if (key !== undefined) return `${namespace ?? ""}/${key}`;
  return txnId ?? "";
}

function details(event: ChangeEvent): string[] {
  const { kind, owner, fencingToken, expiresAtUnix, version, outcome, coalesced } = event;
  const parts: string[] = [];
  if (version !== undefined) parts.push(`version ${version}`);
  if (owner !== undefined) parts.push(plainText(owner));
  if (fencingToken !== undefined) parts.push(`token ${fencingToken}`);
  const runs = kind === "lease_granted" || kind === "lease_renewed";
  if (runs && expiresAtUnix !== undefined) {
    parts.push(`until ${timeText(expiresAtUnix * 1000).replace(".000", "")}`);
  }
  if (outcome !== undefined) parts.push(outcome);
  if (coalesced === true) parts.push("(newest)");
  return parts;
}

/** The time of day in UTC; events are read live, so the date is omitted. */
function timeText(unixMs: number): string {
  return new Date(unixMs).toISOString().slice(11);
}

/** The note on stderr about missed events. */
export function missedText({ missed }: ChangeEvent, keepsStates: boolean): string {
  const what = missed === undefined ? "events may have been missed" : `missed ${missed} events`;
  return keepsStates ? `${what}; newer states are shown again` : what;
}

/** The flags of `lockd watch` for watching a queue's head. */
export const watchedQueueFlags = {
  queue: Flags.string({
    char: "q",
    description: "report in JSON whether this queue has a message [env: LOCKD_QUEUE_NAME]",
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
  flags: ParsedFlags<typeof watchedQueueFlags & typeof watchFlags> & FormatFlags,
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
  async function* open() {
    yield* await queues.watch(watched.address, { ...call, signal });
  }
  let seen = 0;
  let last = "";
  try {
    for await (const event of reconnecting(open, {
      clock: new SystemClock(),
      signal,
      isFinal: () => waitTimeoutMs === 0,
      onOutage: (error) => note(`lockd watch: ${reasonOf(error)}`),
    })) {
      const { changedAtUnix, available, headMessageId } = event;
      // Each connection starts with the current state, which may already have been printed.
      const state = `${available} ${headMessageId ?? "-"}`;
      if (state !== last) {
        last = state;
        seen += 1;
        const json = (): string => JSON.stringify(writeFields(queueCalls.watch.response, event));
        await writeOut(asLines(asText ? `${changedAtUnix} ${state}` : json()));
      }
      if ((watched.untilAvailable && available) || seen >= count) return;
      // With `--no-wait`, the current state is all that the user asked for.
      if (waitTimeoutMs !== 0) continue;
      if (!watched.untilAvailable && watched.count === undefined) return;
      timeUp();
      signal.throwIfAborted();
    }
  } finally {
    clearTimeout(timer);
  }
}
