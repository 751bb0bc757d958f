import { pagesOf } from "../../api/call.ts";
import { plainJson } from "../../api/json-text.ts";
import type { CancelRequest, ConfigureRequest, DamagedLetter } from "../../api/queues.ts";
import { closedError, type TransportCall } from "../../api/transport-call.ts";
import { invalidOption } from "../arguments/argument-checks.ts";
import { anySignal, callOptions, secondsOf } from "../calls/call-options.ts";
import type { Call, InNamespace } from "../calls/call-types.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { unknownTimeLeft } from "../calls/holder-calls.ts";
import { ReadOnceBody } from "../calls/once-body.ts";
import { unknownIfAborted } from "../calls/outcome.ts";
import { withoutEmpty } from "../calls/results.ts";
import { failuresOf } from "../retry/recent-failures.ts";
import { deadLetterSteps, purgePage, shownMessage } from "./bulk-calls.ts";
import { BulkChange } from "./bulk-change.ts";
import { lastErrorFor } from "./failure-sender.ts";
import { droppedResultText, shownJob, waitForJob } from "./job-outcomes.ts";
import { checkedProgress, warnOfDroppedProgress } from "./job-progress.ts";
import { JobResult, resultWarning } from "./job-result.ts";
import { damagedLetters, visibilityOf } from "./message-fields.ts";
import type { QueueAdmin } from "./queue-client-types.ts";
import * as results from "./queue-results.ts";
import type { MessageIds } from "./queue-types.ts";
import { sendNack } from "./send-nack.ts";

/** Whole queues, dead letters, and deliveries known only by their ids. */
export function queueAdmin(client: ClientBase): QueueAdmin {
  const queues = () => client.lockd.queues;
  const asHolder = (options: Call<object> | undefined): TransportCall => {
    return { ...client.transportOptions(options), leaseLeftMs: unknownTimeLeft };
  };
  return {
    async *list(options) {
      const { namespace } = callOptions(options);
      const read = (cursor?: string) =>
        queues().list({ namespace, cursor }, client.transportOptions(options));
      for await (const page of pagesOf(read)) yield* page.queues.map(results.queueSummary);
    },

    ...operatorCalls(client),
    ...jobCalls(client),

    async *deadLetters(queue, options) {
      const address = addressOf(client, queue, options);
      const damaged: DamagedLetter[] = [];
      const read = (cursor?: string) =>
        queues().deadLetters({ ...address, cursor }, client.transportOptions(options));
      for await (const page of pagesOf(read)) {
        yield* page.letters.map(results.deadLetter);
        damaged.push(...page.damaged);
      }
      const error = damagedLetters(queue, damaged);
      if (error !== undefined) throw error;
    },

    async deadLetter(queue, messageId, options) {
      const request = { ...addressOf(client, queue, options), messageId };
      const { letter, payload } = await queues().deadLetter(
        request,
        client.transportOptions(options),
      );
      const body = new ReadOnceBody(payload, letter.payloadBytes);
      return { ...results.deadLetter(letter), payload: body };
    },

    redrive: changeAll(client, "redrive"),
    purge: changeAll(client, "purge"),

    async ack(ids, options) {
      const { stateEtag, result } = callOptions(options);
      const job = messageOf(client, ids);
      const jobResult = new JobResult(job, client.options).set(result);
      const request = { ...job, stateEtag, ...jobResult.given };
      const call = asHolder(options);
      const acked = await unknownIfAborted(call, (noted) => queues().ack(request, noted));
      jobResult.confirm(acked.resultDropped);
    },

    async nack(ids, options) {
      const { delayMs, error, intent } = callOptions(options);
      const lastError = lastErrorFor({ error }, client.options.errorDetails);
      const delaySeconds = secondsOf("delayMs", delayMs);
      const request = { ...messageOf(client, ids), delaySeconds, exact: true };
      const call = asHolder(options);
      const failure = failuresOf(client.lockd)?.preceding(-Infinity);
      const { metaEtag } = await sendNack({
        clock: client.options.clock,
        call,
        reason: { lastError, intent },
        failure,
        send: (reason, how) => queues().nack({ ...request, ...reason }, how),
      });
      return { metaEtag };
    },

    async extend(ids, options) {
      const extendBySeconds = secondsOf("byMs", callOptions(options).byMs);
      const progress = checkedProgress(client, ids, callOptions(options).progress);
      const request = { ...messageOf(client, ids), extendBySeconds, exact: true, progress };
      const result = await queues().extend(request, asHolder(options));
      if (result.droppedProgress) warnOfDroppedProgress(client, ids, result.droppedProgress);
      return { ...visibilityOf(result), metaEtag: result.metaEtag };
    },
  };
}

function operatorCalls(client: ClientBase) {
  const configure = async (
    queue: string,
    options: InNamespace | undefined,
    change: ConfigureRequest,
  ) => {
    const request = { ...addressOf(client, queue, options), ...change };
    await client.lockd.queues.configure(request, client.transportOptions(options));
  };
  const cancel = (queue: string, options: InNamespace | undefined, choice: CancelRequest) =>
    unknownIfAborted(client.transportOptions(options), (noted) =>
      client.lockd.queues.cancel({ ...addressOf(client, queue, options), ...choice }, noted),
    );
  return {
    pause: (queue, options) => configure(queue, options, { paused: true }),
    resume: (queue, options) => configure(queue, options, { paused: false }),
    setRate: (queue, rate, options) => configure(queue, options, { rate }),
    setKeep: async (queue, keepMs, options) =>
      configure(queue, options, { keepSeconds: secondsOrNone(keepMs, "setKeep: keepMs") }),

    async *peek(queue, options) {
      const address = addressOf(client, queue, options);
      const read = (cursor?: string) =>
        client.lockd.observation.messages({ ...address, cursor }, client.transportOptions(options));
      for await (const page of pagesOf(read)) yield* page.messages.map(results.queuedMessage);
    },

    cancel: async (queue, messageId, options) =>
      (await cancel(queue, options, { messageId })).state,

    async cancelUnique(queue, unique, options) {
      const { messageId = "", state, successorId } = await cancel(queue, options, { unique });
      return { messageId, state, ...withoutEmpty({ successorId }) };
    },

    async retry(queue, choice, options) {
      const request = { ...addressOf(client, queue, options), ...choice };
      const read = (cursor?: string) =>
        unknownIfAborted(client.transportOptions(options), (noted) =>
          client.lockd.queues.retry({ ...request, cursor }, noted),
        );
      const retry = new BulkChange(queue, "messages");
      for await (const page of pagesOf(read)) retry.add(page.retried, page);
      return retry.finish();
    },

    async purgeMessages(queue, options) {
      const { dryRun, finished } = callOptions(options);
      const request = { ...addressOf(client, queue, options), dryRun, finished };
      const read = (cursor?: string) =>
        purgePage(client.lockd.queues, { ...request, cursor }, client.transportOptions(options));
      const purge = new BulkChange(queue, "messages");
      for await (const page of pagesOf(read)) purge.add(page.purged, page);
      return purge.finish();
    },
  } satisfies Partial<QueueAdmin>;
}

/** How long something is kept, as the protocol counts it. @throws invalid_option */
export function secondsOrNone(ms: number | "none", option: string): number {
  if (ms === "none") return 0;
  if (Number.isFinite(ms) && ms >= 0) return Math.ceil(Math.min(ms, 1e15) / 1000);
  throw invalidOption(`${option} must be a number of milliseconds, or "none"`);
}

function jobCalls(client: ClientBase): Pick<QueueAdmin, "show" | "wait"> {
  const { lockd } = client;
  type ShowOptions = Call<{ namespace?: string | undefined; finished?: boolean }>;
  const show = async (queue: string, messageId: string, options?: ShowOptions) => {
    const request = { ...addressOf(client, queue, options), messageId };
    const call = client.transportOptions(options);
    const shown = callOptions(options).finished
      ? await shownJob(lockd, request, call)
      : await shownMessage(lockd.observation, request, call);
    if ("state" in shown) return results.finishedJob(shown);
    return { ...results.queuedMessage(shown.message), payload: shown.payload };
  };
  return {
    show: show as QueueAdmin["show"],

    async wait<Result>(queue: string, messageId: string, options?: InNamespace) {
      const request = { ...addressOf(client, queue, options), messageId };
      const given = client.transportOptions(options);
      const closing = new AbortController();
      const call = { ...given, signal: anySignal(given.signal, closing.signal) };
      const forget = client.atClose(async () => closing.abort(closedError()));
      const { clock } = client.options;
      const job = await waitForJob(lockd.queues, clock, request, call)
        .catch((error: unknown) => {
          // Its polls are repeated, so none of them has counted as a failure.
          failuresOf(lockd)?.noteFailure({ sinceMs: clock.monotonicMs() });
          throw error;
        })
        .finally(forget);
      const warning = droppedResultText(request, job);
      if (warning !== undefined) resultWarning(client.options.logger)(warning);
      return plainJson(job.result) as Result;
    },
  };
}

function addressOf(client: ClientBase, queue: string, options: InNamespace | undefined) {
  const { namespace = client.namespace } = callOptions(options);
  return { namespace, queue };
}

/** Copies field by field: `ids` may be a message, with further and inherited properties. */
function messageOf(client: ClientBase, ids: MessageIds): MessageIds & { namespace: string } {
  const { namespace = client.namespace, queue, messageId, leaseId, fencingToken } = ids;
  const { txnId, metaEtag, stateLeaseId, stateFencingToken } = ids;
  const state = { stateLeaseId, stateFencingToken };
  return { namespace, queue, messageId, leaseId, fencingToken, txnId, metaEtag, ...state };
}

/** A call that changes dead letters step by step until there are no more. */
function changeAll(client: ClientBase, verb: "redrive" | "purge"): QueueAdmin["redrive"] {
  return async (queue, choice, options) => {
    const all = { ...addressOf(client, queue, options), ...choice };
    const letters = new BulkChange(queue, "letters");
    const change = (cursor: string | undefined) =>
      client.lockd.queues[verb]({ ...all, cursor }, client.transportOptions(options));
    for await (const step of deadLetterSteps(change)) letters.add(step.changed, step);
    return letters.finish();
  };
}
