/**
 * Walks a queue page by page, for a call that changes all its messages. The cursor also carries an
 * id and the time of the first call: messages that were sent after it are left out, so the walk
 * ends however fast the producers are.
 */
import { failure, LockdError } from "../../api/errors.ts";
import type { DamagedLetter } from "../../api/queues.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { listLimitMax } from "../../ports/store.ts";
import { BatchTooLarge } from "../records/decision.ts";
import { callStore, isDamage, unlessDamaged } from "../store-failure.ts";
import {
  isMessageId,
  isQueued,
  type Message,
  type MessageIds,
  type MessageLocator,
  messagePrefix,
  nameOf,
  type QueueId,
  timeOfMessageId,
} from "./message.ts";
import { decodeMessage } from "./message-codec.ts";

interface PageDependencies extends Pick<EnginePorts, "store" | "clock"> {
  readonly ids: MessageIds;
}

interface MessagePage {
  readonly messages: readonly { readonly at: MessageLocator; readonly message: Message }[];
  readonly damaged: DamagedLetter[];
  /** Three parts with slashes between them; a caller may append more. */
  readonly cursor: string | undefined;
}

/** @throws invalid_queue_option, store errors */
export async function messagePage(
  { store, clock, ids }: PageDependencies,
  target: QueueId,
  cursor: string | undefined,
): Promise<MessagePage> {
  const [lastId = "", endId = "", beganAt = clock.wallMs()] = cursor
    ? cursor.split("/")
    : ["", ids.next()];
  if (!isMessageId(endId)) throw invalidCursor();
  const prefix = nameOf(messagePrefix, target);
  const options = { limit: listLimitMax, after: prefix + lastId };
  const { objects, more } = await callStore(() => store.scan(prefix, options));
  // A commit adds a message later than its id says. A restore from a store whose clock was ahead
  // brings old messages with ids of the future.
  const isOld = (id: string, { enqueuedAtMs }: Message): boolean =>
    id < endId ? enqueuedAtMs <= timeOfMessageId(endId) : enqueuedAtMs < Number(beganAt);
  const damaged: DamagedLetter[] = [];
  const messages = objects.flatMap(({ name, bytes }) => {
    const messageId = name.slice(prefix.length);
    const read = unlessDamaged(() => decodeMessage(name, bytes).message);
    if ("damage" in read) damaged.push({ messageId, detail: read.damage });
    if ("damage" in read || !isQueued(read.value) || !isOld(messageId, read.value)) return [];
    return { at: { ...target, messageId }, message: read.value };
  });
  let last = more ? objects.at(-1)?.name.slice(prefix.length) : undefined;
  // Skips what was sent since the walk began.
  if (last !== undefined && last > endId) last = [last, ids.next()].sort()[1];
  return { messages, damaged, cursor: last && `${last}/${endId}/${beganAt}` };
}

export function invalidCursor(): Error {
  const detail = "cursor: pass it exactly as the previous page returned it";
  return failure("invalid_queue_option", detail);
}

/** True for the failure of a write batch whose messages may still be changed one by one. */
export function isBatchFailure(error: unknown): boolean {
  // Consumers in other processes can defeat a large batch again and again.
  const isDefeated = error instanceof LockdError && error.code === "cas_mismatch";
  return isDefeated || isDamage(error) || error instanceof BatchTooLarge;
}
