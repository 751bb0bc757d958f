import { escapeControls } from "../../api/control-characters.ts";
import { expiresBeforeDue } from "../../api/enqueue-times.ts";
import { failure, LockdApiError, LockdConfigError } from "../../api/errors.ts";
import { blockSecondsLeft } from "../../api/exact-seconds.ts";
import type { Enqueue } from "../../api/message-batch.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import {
  checkOptions,
  invalidOption,
  isJsonPayload,
  isObject,
} from "../arguments/argument-checks.ts";
import { copyOfBody, copyOfJson } from "../arguments/copies.ts";
import { jsonBody, streamedBody } from "../calls/body-input.ts";
import { callOptions, isStreamLost, positiveMs } from "../calls/call-options.ts";
import type { BodyInput, CallOptions, InNamespace } from "../calls/call-types.ts";
import { ClientBase } from "../calls/client-base.ts";
import { isFirstWarning, warnProgram } from "../calls/client-options.ts";
import type { Destination } from "../calls/lost-data.ts";
import { unknownIfAborted } from "../calls/outcome.ts";
import { sentMessagesOf } from "../calls/sent-messages.ts";
import { isLate, surelyRuns } from "../leases/late-grants.ts";
import { CallLimit } from "../retry/call-limit.ts";
import {
  giveUp,
  type RetryDecision,
  retryAfter,
  retryStream,
  StreamEnded,
} from "../retry/retry.ts";
import type { OutgoingMessage } from "./enqueue-batches.ts";
import { confirmDelivery } from "./late-deliveries.ts";
import type { Message } from "./message.ts";
import { consumerFields, maxDeliveriesDefault } from "./message-fields.ts";
import { errorOfOpenEnqueue } from "./open-enqueues.ts";
import { queueAdmin } from "./queue-admin.ts";
import type { QueueClient } from "./queue-client-types.ts";
import * as results from "./queue-results.ts";
import type { QueueShared } from "./queue-shared.ts";
import { newMessage } from "./queue-signatures.ts";
import type {
  DequeueOptions,
  EnqueueOptions,
  NewMessage,
  Payload,
  QueueMessage,
  QueueWatchEvent,
  StatefulMessage,
  SubscribeOptions,
} from "./queue-types.ts";
import { receivedMessage } from "./received-message.ts";
import { handleAll, messages, subscriptionConfig } from "./subscription.ts";

/** Milliseconds before a watch connects again. */
const watchPauseMs = 100;

type Handler = (message: QueueMessage, signal: AbortSignal) => Promise<void>;

export class QueueCalls extends ClientBase<QueueShared> implements QueueClient {
  readonly queues = queueAdmin(this);

  readonly enqueue: QueueClient["enqueue"] = async (queue, payload, given) => {
    const options = callOptions(given);
    const call = this.callIn(options.txnId, given);
    const message = outgoingMessage(queue, payload, options, {
      namespace: this.namespace,
      call,
      client: this,
    });
    const { enqueues, batchedEnqueues, openEnqueues } = this.shared;
    const { txnId } = message.request;
    if (txnId !== undefined) {
      const staged = await enqueues.alone(message);
      sentMessagesOf(this.options).add(this, txnId, [staged]);
      return results.enqueueResult(staged);
    }
    // A batch can belong to one trace only.
    const isAlone = this.options.isTraced();
    const sent = isAlone ? batchedEnqueues.alone(message) : batchedEnqueues.batcher.add(message);
    openEnqueues.begin();
    try {
      return results.enqueueResult(await sent);
    } catch (error) {
      throw errorOfOpenEnqueue(error, call);
    } finally {
      openEnqueues.end();
    }
  };

  readonly enqueueMany: QueueClient["enqueueMany"] = async (queue, given, options) => {
    const { enqueues, batchedEnqueues, openEnqueues } = this.shared;
    const common = callOptions(options);
    const { correlationId = enqueues.newCorrelationId(), ...limits } = this.callIn(
      common.txnId,
      options,
    );
    const call = { ...limits, correlationId };
    if (common.dedupeKey) throw invalidOption("enqueueMany: give each message its own dedupeKey");
    if (common.unique) throw invalidOption("enqueueMany: give each message its own unique key");
    const defaults = { namespace: this.namespace, call, client: this };
    const all = mapMessages(given, (message) =>
      outgoingMessage(queue, message.payload, withDefaults(message, common), defaults),
    );
    const send = (noted: TransportCall) => batchedEnqueues.many(all, noted);
    openEnqueues.begin();
    try {
      const { txnId } = common;
      const sent = await (txnId === undefined ? unknownIfAborted(call, send) : send(call));
      if (txnId !== undefined) sentMessagesOf(this.options).add(this, txnId, sent);
      return sent.map((result) => results.enqueueResult(result));
    } catch (error) {
      throw errorOfOpenEnqueue(error, call);
    } finally {
      openEnqueues.end();
    }
  };

  readonly dequeue: QueueClient["dequeue"] = async (queue, options) => {
    const [message = null] = await this.#dequeue(queue, { ...options, pageSize: 1 }, false);
    return message;
  };

  readonly dequeueWithState: QueueClient["dequeueWithState"] = async (queue, options) => {
    const [message] = await this.#dequeue(queue, { ...options, pageSize: 1 }, true);
    if (message === undefined) return null;
    if (message.state !== undefined) return message as StatefulMessage;
    throw new LockdConfigError("protocol", "a message came without the state that was asked for");
  };

  readonly dequeueBatch: QueueClient["dequeueBatch"] = (queue, options) =>
    this.#dequeue(queue, options, false);

  subscribe(queue: string, options: SubscribeOptions & CallOptions): AsyncIterable<QueueMessage>;
  subscribe(
    queue: string,
    options: SubscribeOptions & CallOptions,
    handler: Handler,
  ): Promise<void>;
  subscribe(
    queue: string,
    options: SubscribeOptions & CallOptions,
    handler?: Handler,
  ): AsyncIterable<QueueMessage> | Promise<void> {
    if (handler === undefined) return messages(this, subscriptionConfig(this, queue, options));
    return (async () => handleAll(this, subscriptionConfig(this, queue, options), handler))();
  }

  async *watch(queue: string, options?: InNamespace): AsyncGenerator<QueueWatchEvent> {
    const { namespace = this.namespace, signal } = callOptions(options);
    const { clock, mayFailOver } = this.options;
    const watch = () =>
      this.lockd.queues.watch({ namespace, queue }, this.transportOptions(options));
    async function* open(): AsyncGenerator<QueueWatchEvent> {
      for await (const event of await watch()) yield results.queueEvent(event);
    }
    const policy = (error: unknown): RetryDecision => {
      const reconnects = error instanceof StreamEnded || (mayFailOver && isStreamLost(error));
      return reconnects ? retryAfter(watchPauseMs) : giveUp(error);
    };
    yield* retryStream(open, { clock, signal, policy, endless: true });
  }

  readonly queueStats: QueueClient["queueStats"] = async (queue, options) => {
    const { namespace = this.namespace } = callOptions(options);
    const call = this.transportOptions(options);
    return results.queueStats(await this.lockd.queues.stats({ namespace, queue }, call));
  };

  async #dequeue(
    queue: string,
    options: DequeueOptions & CallOptions,
    withState: boolean,
  ): Promise<Message[]> {
    const { clock } = this.options;
    const { namespace = this.namespace, pageSize, onCloseDelayMs } = options;
    const fields = { ...consumerFields(queue, options), pageSize, withState, namespace };
    const startedMs = clock.monotonicMs();
    const limit = new CallLimit(clock, options);
    let request = fields;
    let call = this.notingCall(options, options.txnId);
    try {
      // The call is repeated if the leases of all its messages have ended on their way.
      for (;;) {
        const askedMs = clock.monotonicMs();
        const deliveries = await this.lockd.queues.dequeue(request, call);
        const { endpoint, sentAt = askedMs } = call;
        const taken = deliveries.map((delivery) =>
          receivedMessage(this, { delivery, endpoint, onCloseDelayMs, sentAt }, request),
        );
        if (!taken.some(({ hold }) => isLate(hold, clock))) return taken;
        const confirming = taken.map((delivery) =>
          confirmDelivery(this, delivery, request, options.signal),
        );
        const isHeld = await Promise.all(confirming);
        // While one extension was slow, the other leases may have ended. Those messages come again.
        const held = taken.filter(({ hold }, at) => isHeld[at] && surelyRuns(hold, clock));
        if (held.length < taken.length && request.txnId !== undefined) {
          // They still take part in the transaction, which then must not commit.
          const detail = `messages arrived too late for transaction ${request.txnId}`;
          throw failure("txn_conflict", detail, { operation: "dequeue", outcomeUnknown: true });
        }
        if (held.length > 0) return held;
        if (request.waitSeconds < 0) return [];
        const waitedMs = clock.monotonicMs() - startedMs;
        request = { ...fields, waitSeconds: blockSecondsLeft(fields.waitSeconds, waitedMs, true) };
        call = this.notingCall(limit.left);
      }
    } catch (error) {
      if (error instanceof LockdApiError && error.code === "waiting") return [];
      throw error;
    }
  }
}

/** A message as the protocol has it. @throws LockdConfigError */
export function outgoingMessage(
  queue: string,
  given: Payload,
  options: EnqueueOptions,
  from: {
    readonly namespace: string;
    readonly call: TransportCall;
    readonly client?: ClientBase | undefined;
  },
): OutgoingMessage {
  const { namespace = from.namespace, dedupeKey } = options;
  const isJson = isJsonPayload(given);
  const contentType = contentTypeOf(isJson, options);
  const request = checkedEnqueue(queue, options, { namespace, contentType });
  const destination = from.client && destinationOf(from.client, queue, options);
  if (from.client && request.ttlMs) warnOfShortTtl(from.client, request);
  // Never spooled, as payloads have no size limit: a one-shot stream cannot be resent.
  const payload = isJson ? jsonBody(given, destination) : streamedBody((given ?? "") as BodyInput);
  return { request, payload, isKeyed: dedupeKey !== false, call: from.call };
}

function warnOfShortTtl({ options }: ClientBase, { namespace, queue, delayMs, ttlMs }: Enqueue) {
  if (!expiresBeforeDue({ delay: delayMs, ttl: ttlMs })) return;
  if (!isFirstWarning(options, `short TTL in ${namespace}/${queue}`.toLowerCase())) return;
  const text =
    `a job in queue ${namespace}/${queue} is never delivered: its ttlMs (${ttlMs}) counts from ` +
    `the enqueue and ends before its delayMs (${delayMs}); add the delay to ttlMs`;
  warnProgram(options.logger, "client.queue.expires_before_due", escapeControls(text));
}

function destinationOf(client: ClientBase, queue: string, options: EnqueueOptions): Destination {
  return { options: client.options, namespace: options.namespace ?? client.namespace, queue };
}

function contentTypeOf(isJson: boolean, { contentType }: EnqueueOptions): string | undefined {
  return contentType ?? (isJson ? "application/json" : undefined);
}

/** The payload and options as they are now, for an `enqueue` that is called later. */
export function copyOfMessage<Options extends EnqueueOptions>(
  client: ClientBase,
  queue: string,
  payload: Payload,
  options: Options,
): [Payload, Options] {
  const isJson = isJsonPayload(payload);
  const contentType = contentTypeOf(isJson, options);
  const own = { ...options, contentType, attributes: copyOfJson(options.attributes) };
  const destination = destinationOf(client, queue, options);
  return [isJson ? jsonBody(payload, destination) : copyOfBody(payload), own];
}

/** As `copyOfMessage`, for an `enqueueMany`. @throws LockdConfigError */
export function copyOfMessages<Options extends EnqueueOptions>(
  client: ClientBase,
  queue: string,
  messages: readonly NewMessage[],
  options: Options,
): [NewMessage[], Options] {
  const copies = mapMessages(messages, (message) => {
    const contentType = message.contentType ?? options.contentType;
    const given = { ...message, contentType, namespace: options.namespace };
    const [payload, { namespace: _, ...own }] = copyOfMessage(
      client,
      queue,
      message.payload,
      given,
    );
    return { ...own, payload };
  });
  return [copies, { ...options, attributes: copyOfJson(options.attributes) }];
}

/** Checks and converts each message. @throws LockdConfigError with the message's position */
function mapMessages<T>(messages: readonly NewMessage[], convert: (message: NewMessage) => T): T[] {
  return Array.from(messages, (message, at) => {
    const name = `enqueueMany: messages[${at}]`;
    checkMessage(message, name);
    try {
      return convert(message);
    } catch (cause) {
      if (!(cause instanceof LockdConfigError)) throw cause;
      throw new LockdConfigError(cause.code, `${name}: ${cause.message}`, { cause });
    }
  });
}

/** @throws LockdConfigError */
function checkMessage(message: NewMessage, name: string): void {
  if (!isObject(message) || message.payload === undefined) {
    throw invalidOption(`${name} must be an object with a payload, such as { payload: "text" }`);
  }
  const misplaced = callWide.find((option) => message[option] !== undefined);
  if (misplaced !== undefined) {
    throw invalidOption(`${name}: ${misplaced} belongs in the last argument`);
  }
  checkOptions(name, newMessage, message);
}

const callWide = ["namespace", "txnId", "txnLocal", "signal", "timeoutMs", "correlationId"];

/** An option that a message leaves undefined has the call's value. */
function withDefaults(message: NewMessage, common: EnqueueOptions): EnqueueOptions {
  const options: Record<string, unknown> = { ...common };
  for (const [name, value] of Object.entries(message)) options[name] = value ?? options[name];
  return options;
}

function checkedEnqueue(
  queue: string,
  options: EnqueueOptions,
  { namespace, contentType }: EnqueueOptions,
): Enqueue {
  const { attributes, dedupeKey, maxDeliveries = maxDeliveriesDefault } = options;
  return {
    namespace,
    queue,
    maxAttempts: options.maxAttempts,
    attributes: copyOfJson(attributes),
    priority: options.priority,
    group: options.group,
    unique: options.unique,
    replace: options.replace || undefined,
    txnId: options.txnId,
    txnLocal: options.txnLocal,
    delayMs: wholeMs("delayMs", options.delayMs),
    visibilityMs: wholeMs("visibilityMs", options.visibilityMs),
    ttlMs: wholeMs("ttlMs", options.ttlMs),
    payloadContentType: contentType,
    maxDeliveries: maxDeliveries === 0 ? undefined : maxDeliveries,
    dedupeKey: dedupeKey === false ? undefined : dedupeKey,
    dedupeWindowMs: wholeMs("dedupeWindowMs", options.dedupeWindowMs),
  };
}

/** Undefined and 0 give undefined. @throws LockdConfigError for any other that is not above 0 */
function wholeMs(name: string, ms: number | undefined): number | undefined {
  return ms === undefined || ms === 0 ? undefined : Math.ceil(positiveMs(name, ms));
}
