/** Shows the messages of a queue without delivering them. */
import { beginningOfBody } from "../../api/bodies.ts";
import { LockdError } from "../../api/errors.ts";
import { neverUnix } from "../../api/exact-seconds.ts";
import { parsePassThrough } from "../../api/json-text.ts";
import * as observation from "../../api/observation.ts";
import type { MessageState } from "../../api/queues.ts";
import type { SteppedClock } from "../../ports/clock.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { Store } from "../../ports/store.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import { isLeased, isQueued, isRetrying, type Message, messagePrefix, nameOf } from "./message.ts";
import { currentMessage } from "./message-codec.ts";
import { startMsOf } from "./queue-activity.ts";
import { checkMessageId, checkQueue, rowLimit } from "./requests.ts";

interface PeekDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly defaultNamespace: string;
}

/** Payloads that a listing opens at once. */
const openPayloadsMax = 16;

/** Lists the messages of a queue, or shows one with the start of its payload. Delivers none. */
export async function queuedMessages(
  { store, clock, defaultNamespace }: PeekDependencies,
  request: observation.MessagesRequest,
): Promise<observation.MessagesResult> {
  const prefix = nameOf(messagePrefix, checkQueue(request, defaultNamespace));
  if (request.messageId === undefined) {
    const limit = rowLimit(request.limit);
    const after = prefix + (request.cursor ? checkMessageId(request.cursor) : "");
    const { objects, more } = await callStore(() => store.scan(prefix, { limit, after }));
    const found = objects.flatMap(({ name, bytes }) => {
      // The queue's own scan reports damaged records.
      const read = unlessDamaged(() => currentMessage(name, bytes, clock));
      if ("damage" in read || !isQueued(read.value)) return [];
      return [{ messageId: name.slice(prefix.length), message: read.value }];
    });
    const messages: observation.QueuedMessage[] = [];
    for (let at = 0; at < found.length; at += openPayloadsMax) {
      const some = found.slice(at, at + openPayloadsMax).map(async ({ messageId, message }) => ({
        ...describeQueued(messageId, message, clock),
        ...(request.payloadStarts && { payloadStartBase64: await payloadStart(store, message) }),
      }));
      messages.push(...(await Promise.all(some)));
    }
    return { messages, more, cursor: more ? objects.at(-1)?.name.slice(prefix.length) : undefined };
  }
  const messageId = checkMessageId(request.messageId);
  return callStore(async () => {
    const stored = await store.get(prefix + messageId);
    const message = stored && currentMessage(prefix + messageId, stored.bytes, clock);
    if (!isQueued(message)) return { messages: [], more: false };
    const payloadBase64 = await beginningOf(store, message, observation.shownBytesMax);
    return {
      messages: [{ ...describeQueued(messageId, message, clock), payloadBase64 }],
      more: false,
    };
  });
}

/** In base64; undefined if the payload is gone. */
async function beginningOf(store: Store, { payload: { location } }: Message, bytesMax: number) {
  const body =
    location.kind === "inline" ? location.bytes : (await store.getStream(location.name))?.body;
  return body && (await beginningOfBody(body, bytesMax)).toString("base64");
}

/** Undefined if the payload is damaged, which must not hide the list. */
async function payloadStart(store: Store, message: Message): Promise<string | undefined> {
  try {
    return await callStore(() => beginningOf(store, message, observation.payloadStartBytes));
  } catch (error) {
    if (error instanceof LockdError && error.code === "store_corrupt") return undefined;
    throw error;
  }
}

function describeQueued(
  messageId: string,
  message: Message,
  clock: SteppedClock,
): observation.QueuedMessage {
  const nowMs = clock.wallMs();
  const state = stateOf(message, nowMs);
  const lease = state === "in_flight" ? message.lease : undefined;
  return {
    ...inspectedFields(messageId, message),
    state,
    ...(isRetrying(message, nowMs) && { retrying: true }),
    group: message.group,
    priority: message.priority || undefined,
    owner: lease?.owner,
    ...(lease && { startedAtUnix: toSeconds(startMsOf(lease.id, clock)) }),
    ...(lease?.progress && { progress: parsePassThrough(lease.progress) }),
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
    unique: message.unique?.key,
  };
}
