/** Shows the messages of a queue without delivering them. */
import { beginningOfBody } from "../../api/bodies.ts";
import * as api from "../../api/observation.ts";
import type { EngineOptions } from "../options.ts";
import { isLeased, type Message, messagePrefix, nameOf } from "../queues/message.ts";
import { decodeMessage } from "../queues/message-codec.ts";
import { checkMessageId, checkQueue, rowLimit } from "../queues/requests.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";

type Ports = Pick<EngineOptions, "store" | "clock" | "defaultNamespace">;

export async function queuedMessages(
  { store, clock, defaultNamespace }: Ports,
  request: api.MessagesRequest,
): Promise<api.MessagesAnswer> {
  const prefix = nameOf(messagePrefix, checkQueue(request, defaultNamespace));
  if (request.messageId === undefined) {
    const limit = rowLimit(request.limit);
    const { objects, more } = await callStore(() => store.scan(prefix, { limit }));
    const messages = objects.flatMap(({ name, bytes }) => {
      // The queue's own scan reports damaged records.
      const read = unlessDamaged(() => decodeMessage(name, bytes).message);
      if ("damage" in read || read.value.staged !== undefined) return [];
      return [described(name.slice(prefix.length), read.value, clock.wallMs())];
    });
    return { messages, more };
  }
  const messageId = checkMessageId(request.messageId);
  return callStore(async () => {
    const stored = await store.get(prefix + messageId);
    const message = stored && decodeMessage(prefix + messageId, stored.bytes).message;
    if (message === undefined || message.staged !== undefined) return { messages: [], more: false };
    const { place } = message.payload;
    const body = place.kind === "inline" ? place.bytes : (await store.getStream(place.name))?.body;
    const beginning = body && (await beginningOfBody(body, api.shownBytesMax));
    const payloadBase64 = beginning?.toString("base64");
    return {
      messages: [{ ...described(messageId, message, clock.wallMs()), payloadBase64 }],
      more: false,
    };
  });
}

function described(messageId: string, message: Message, nowMs: number): api.QueuedMessage {
  const isHeld = isLeased(message, nowMs);
  return {
    messageId,
    state: isHeld ? "in_flight" : message.notVisibleUntilMs > nowMs ? "delayed" : "ready",
    owner: isHeld ? message.lease?.owner : undefined,
    enqueuedAtUnix: Math.floor(message.enqueuedAtMs / 1000),
    notVisibleUntilUnix: Math.floor(message.notVisibleUntilMs / 1000),
    attempts: message.attempts,
    failureAttempts: message.failureAttempts,
    maxAttempts: message.maxAttempts,
    attributes: message.attributes ?? {},
    payloadContentType: message.payload.contentType,
    payloadBytes: message.payload.size,
    correlationId: message.correlationId,
    lastError: message.lastError,
  };
}
