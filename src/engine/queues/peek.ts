/** Shows the messages of a queue without delivering them. */
import { beginningOfBody } from "../../api/bodies.ts";
import { neverUnix } from "../../api/exact-seconds.ts";
import * as observation from "../../api/observation.ts";
import type { MessageState } from "../../api/queues.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import { isLeased, isQueued, type Message, messagePrefix, nameOf } from "./message.ts";
import { currentMessage } from "./message-codec.ts";
import { checkMessageId, checkQueue, rowLimit } from "./requests.ts";

interface PeekDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly defaultNamespace: string;
}

/** Lists the messages of a queue, or shows one with the start of its payload. Delivers none. */
export async function queuedMessages(
  { store, clock, defaultNamespace }: PeekDependencies,
  request: observation.MessagesRequest,
): Promise<observation.MessagesAnswer> {
  const prefix = nameOf(messagePrefix, checkQueue(request, defaultNamespace));
  if (request.messageId === undefined) {
    const limit = rowLimit(request.limit);
    const after = prefix + (request.cursor ? checkMessageId(request.cursor) : "");
    const { objects, more } = await callStore(() => store.scan(prefix, { limit, after }));
    const messages = objects.flatMap(({ name, bytes }) => {
      // The queue's own scan reports damaged records.
      const read = unlessDamaged(() => currentMessage(name, bytes, clock));
      if ("damage" in read || !isQueued(read.value)) return [];
      return [describeQueued(name.slice(prefix.length), read.value, clock.wallMs())];
    });
    return { messages, more, cursor: more ? objects.at(-1)?.name.slice(prefix.length) : undefined };
  }
  const messageId = checkMessageId(request.messageId);
  return callStore(async () => {
    const stored = await store.get(prefix + messageId);
    const message = stored && currentMessage(prefix + messageId, stored.bytes, clock);
    if (!isQueued(message)) return { messages: [], more: false };
    const { location } = message.payload;
    const body =
      location.kind === "inline" ? location.bytes : (await store.getStream(location.name))?.body;
    const beginning = body && (await beginningOfBody(body, observation.shownBytesMax));
    const payloadBase64 = beginning?.toString("base64");
    return {
      messages: [{ ...describeQueued(messageId, message, clock.wallMs()), payloadBase64 }],
      more: false,
    };
  });
}

function describeQueued(
  messageId: string,
  message: Message,
  nowMs: number,
): observation.QueuedMessage {
  const state = stateOf(message, nowMs);
  return {
    ...inspectedFields(messageId, message),
    state,
    group: message.group,
    priority: message.priority || undefined,
    owner: state === "in_flight" ? message.lease?.owner : undefined,
    notVisibleUntilUnix: Math.min(toSeconds(message.notVisibleUntilMs), neverUnix),
  };
}

export function stateOf(message: Message, nowMs: number): MessageState {
  if (isLeased(message, nowMs)) return "in_flight";
  return message.notVisibleUntilMs > nowMs ? "delayed" : "ready";
}

/** The fields that queued messages and dead letters have in common. */
export function inspectedFields(messageId: string, message: Message) {
  return {
    messageId,
    attempts: message.attempts,
    failureAttempts: message.failureAttempts,
    maxAttempts: message.maxAttempts,
    enqueuedAtUnix: toSeconds(message.enqueuedAtMs),
    attributes: message.attributes ?? {},
    payloadContentType: message.payload.contentType,
    payloadBytes: message.payload.size,
    correlationId: message.correlationId,
    lastError: message.lastError,
  };
}
