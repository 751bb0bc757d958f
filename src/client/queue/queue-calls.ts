import { randomUUID } from "node:crypto";
import { isReplayable } from "../../api/bodies.ts";
import { LockdApiError, LockdConfigError } from "../../api/errors.ts";
import type { EnqueueRequest } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { jsonBody, streamedBody } from "../body-input.ts";
import { callOptions, isStreamLost, secondsOf } from "../call-options.ts";
import type { BodyInput, CallOptions, InNamespace } from "../call-types.ts";
import { ClientBase } from "../client-base.ts";
import { isJsonPayload } from "../guard/argument-checks.ts";
import * as results from "../results.ts";
import {
  giveUp,
  type RetryDecision,
  retryAfter,
  retryStream,
  StreamEnded,
} from "../retry/retry.ts";
import { type Message, receivedMessage } from "./message.ts";
import { consumerFields, maxDeliveriesDefault } from "./message-fields.ts";
import { queueAdmin } from "./queue-admin.ts";
import type {
  DequeueOptions,
  EnqueueOptions,
  QueueClient,
  QueueMessage,
  QueueWatchEvent,
  StatefulMessage,
  SubscribeOptions,
} from "./queue-types.ts";
import { handleAll, messages, subscriptionConfig } from "./subscription.ts";

/** Milliseconds before a watch connects again. */
const watchPauseMs = 100;

type Handler = (m: QueueMessage, signal: AbortSignal) => Promise<void>;

export class QueueCalls extends ClientBase implements QueueClient {
  readonly queues = queueAdmin(this);

  readonly enqueue: QueueClient["enqueue"] = async (queue, payload, o) => {
    const call = this.carrierCall(o);
    const options = callOptions(o);
    const { namespace = this.namespace, dedupeKey } = options;
    const isJson = isJsonPayload(payload);
    const contentType = options.contentType ?? (isJson ? "application/json" : undefined);
    const request = enqueueRequest(queue, { ...options, namespace, contentType });
    // Never spooled, as payloads have no size limit: a one-shot stream cannot be resent.
    const body = isJson ? jsonBody(payload) : streamedBody((payload ?? "") as BodyInput);
    const isRepeatable = dedupeKey === undefined && isReplayable(body);
    const repeatKey = isRepeatable ? randomUUID() : undefined;
    const keyed: TransportCall = { ...call, repeatKey };
    return results.enqueueResult(await this.lockd.queues.enqueue(request, body, keyed));
  };

  readonly dequeue: QueueClient["dequeue"] = async (queue, o) => {
    const [message = null] = await this.#dequeue(queue, { ...o, pageSize: 1 }, false);
    return message;
  };

  readonly dequeueWithState: QueueClient["dequeueWithState"] = async (queue, o) => {
    const [message] = await this.#dequeue(queue, { ...o, pageSize: 1 }, true);
    if (message === undefined) return null;
    if (message.state !== undefined) return message as StatefulMessage;
    throw new LockdConfigError("protocol", "a message came without the state that was asked for");
  };

  readonly dequeueBatch: QueueClient["dequeueBatch"] = (queue, o) => this.#dequeue(queue, o, false);

  subscribe(queue: string, o: SubscribeOptions & CallOptions): AsyncIterable<QueueMessage>;
  subscribe(queue: string, o: SubscribeOptions & CallOptions, handler: Handler): Promise<void>;
  subscribe(
    queue: string,
    o: SubscribeOptions & CallOptions,
    handler?: Handler,
  ): AsyncIterable<QueueMessage> | Promise<void> {
    if (handler === undefined) return messages(this, subscriptionConfig(this, queue, o));
    return (async () => handleAll(this, subscriptionConfig(this, queue, o), handler))();
  }

  async *watch(queue: string, o?: InNamespace): AsyncGenerator<QueueWatchEvent> {
    const { namespace = this.namespace, signal } = callOptions(o);
    const { clock, mayFailOver } = this.options;
    const watch = () => this.lockd.queues.watch({ namespace, queue }, this.carrierCall(o));
    async function* open(): AsyncGenerator<QueueWatchEvent> {
      for await (const event of await watch()) yield results.queueEvent(event);
    }
    const policy = (error: unknown): RetryDecision => {
      const reconnects = error instanceof StreamEnded || (mayFailOver && isStreamLost(error));
      return reconnects ? retryAfter(watchPauseMs) : giveUp(error);
    };
    yield* retryStream(open, { clock, signal, policy, endless: true });
  }

  readonly queueStats: QueueClient["queueStats"] = async (queue, o) => {
    const { namespace = this.namespace } = callOptions(o);
    const call = this.carrierCall(o);
    return results.queueStats(await this.lockd.queues.stats({ namespace, queue }, call));
  };

  async #dequeue(
    queue: string,
    o: DequeueOptions & CallOptions,
    withState: boolean,
  ): Promise<Message[]> {
    const call = this.notingCall(o);
    const { namespace = this.namespace, pageSize, onCloseDelayMs } = o;
    const request = { ...consumerFields(queue, o), pageSize, withState, namespace };
    try {
      const deliveries = await this.lockd.queues.dequeue(request, call);
      const { endpoint } = call;
      return deliveries.map((delivery) =>
        receivedMessage(this, { delivery, endpoint, onCloseDelayMs }, request),
      );
    } catch (error) {
      if (error instanceof LockdApiError && error.code === "waiting") return [];
      throw error;
    }
  }
}

function enqueueRequest(queue: string, o: EnqueueOptions): EnqueueRequest {
  const { dedupeKey, maxDeliveries = maxDeliveriesDefault } = o;
  return {
    namespace: o.namespace,
    queue,
    maxAttempts: o.maxAttempts,
    attributes: o.attributes,
    priority: o.priority,
    group: o.group,
    txnId: o.txnId,
    txnLocal: o.txnLocal,
    delaySeconds: secondsOf("delayMs", o.delayMs),
    visibilityTimeoutSeconds: secondsOf("visibilityMs", o.visibilityMs),
    ttlSeconds: secondsOf("ttlMs", o.ttlMs),
    payloadContentType: o.contentType,
    maxDeliveries: maxDeliveries === 0 ? undefined : maxDeliveries,
    dedupeKey: dedupeKey === false ? undefined : dedupeKey,
    dedupeWindowSeconds: secondsOf("dedupeWindowMs", o.dedupeWindowMs),
    exact: true,
  };
}
