/**
 * The topics on which the processes of a shared log wake each other's waiters, and which writes
 * notify them. A grant, a renewal or a delivery gives no waiter its turn, and notifies nobody.
 */
import type { Notifications } from "../ports/shared-log.ts";
import { type KeyRecord, publishesAnew } from "./keys/key-record.ts";
import {
  type Message,
  type MessageLocator,
  messagePrefix,
  nameOf,
  type QueueId,
} from "./queues/message.ts";

export const topics = {
  /** The key may be free, or its lease ends sooner. */
  key: (name: string): string => name,
  /** The same for any slot of the semaphore that has this one. */
  slots: (name: string): string => `slots ${name.slice(0, name.lastIndexOf("/"))}`,
  /** A lease has ended or a state was committed: of this key, or of any. */
  changes: (name = ""): string => `changes ${name}`,
  /** A message may be ready, or due sooner than the waiters know. */
  queue: (target: QueueId): string => nameOf(messagePrefix, target),
  /** The job has an outcome, or has become a dead letter. */
  job: (at: MessageLocator): string => nameOf(messagePrefix, at, at.messageId),
};

/** Call it once the write is durable. */
export function notifyOfKey(
  notifications: Notifications | undefined,
  name: string,
  before: KeyRecord | undefined,
  after: KeyRecord,
): void {
  if (notifications === undefined) return;
  const held = before?.lease;
  if (held !== undefined && (after.lease?.expiresAtMs ?? 0) < held.expiresAtMs) {
    notifications.notify(topics.key(name));
    if (/\/\d+$/.test(name)) notifications.notify(topics.slots(name));
  }
  if ((held !== undefined && after.lease?.id !== held.id) || publishesAnew(before, after)) {
    notifications.notify(topics.changes(name));
    notifications.notify(topics.changes());
  }
}

/** Call it once the write is durable. Without `after`, the message has left its queue. */
export function notifyOfMessage(
  notifications: Notifications | undefined,
  at: MessageLocator,
  before: Message | undefined,
  after: Message | undefined,
): void {
  if (notifications && givesWork(before, after)) notifications.notify(topics.queue(at));
}

function givesWork(before: Message | undefined, after: Message | undefined): boolean {
  // The next message of its group, or the successor of its unique key, has waited for it.
  if (after === undefined) return before?.group !== undefined || before?.unique !== undefined;
  if (after.lease === undefined) return after.staged === undefined;
  return before !== undefined && after.notVisibleUntilMs < before.notVisibleUntilMs;
}
