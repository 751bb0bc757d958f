/** Repeating jobs: a schedule turns each occurrence of a cron expression into one message. */
import type { LockdCall } from "./call.ts";
import type { EnqueueRequest, MessageState } from "./queues.ts";

/** Bytes of a schedule's payload, which is kept in its record and in each of its messages. */
export const schedulePayloadBytesMax = 8 * 1024;

export interface ScheduleAddress {
  readonly namespace?: string | undefined;
  /** 1 to 128 of a-z 0-9 . _ -; unique in the namespace. */
  readonly name?: string | undefined;
}

export interface OccurrenceOptions {
  /** The ordered group of each message. */
  readonly group?: string | undefined;
  /** Added to the two attributes that lockd sets; up to 1,800 bytes of JSON. */
  readonly attributes?: Readonly<Record<string, unknown>> | undefined;
  /** The visibility timeout, unless the consumer sets one; rounded up to whole seconds. */
  readonly visibilityMs?: number | undefined;
  /** A message is dropped this long after its occurrence. Default: never. */
  readonly ttlMs?: number | undefined;
  /** Skips an occurrence while the schedule's last message waits or runs. */
  readonly noOverlap?: boolean | undefined;
}

export interface AddScheduleRequest
  extends ScheduleAddress,
    OccurrenceOptions,
    Pick<
      EnqueueRequest,
      "queue" | "payloadContentType" | "maxAttempts" | "maxDeliveries" | "priority"
    > {
  /** Five fields, such as `0 3 * * *`, or a name such as `@daily`. */
  readonly cron?: string | undefined;
  /** An IANA name such as `Europe/Berlin`; default `UTC`. */
  readonly timeZone?: string | undefined;
  /** The text of each message, up to 8 KiB; default empty. */
  readonly payload?: string | undefined;
}

/** What a schedule sends, where and when. */
export interface ScheduleDefinition extends OccurrenceOptions {
  readonly cron: string;
  readonly timeZone: string;
  readonly queue: string;
  readonly payload: string;
  readonly payloadContentType: string;
  readonly maxAttempts: number;
  /** 0: no limit. */
  readonly maxDeliveries: number;
  readonly priority: number;
}

export interface Schedule extends ScheduleDefinition {
  readonly namespace: string;
  readonly name: string;
  /** The next occurrence. In the past while its message waits for a consumer. */
  readonly nextAtUnix: number;
  /** The message of that occurrence. */
  readonly nextMessageId: string;
  /** The last occurrence that a consumer has come to, or the last `run`, if any. */
  readonly lastAtUnix?: number | undefined;
  readonly lastMessageId?: string | undefined;
  /** `finished`: acknowledged, cancelled or expired. */
  readonly lastState?: MessageState | "dead" | "finished" | undefined;
  /** The last occurrence that overlapped, expired before its delivery, or was cancelled. */
  readonly lastSkippedAtUnix?: number | undefined;
}

export interface RunScheduleRequest extends ScheduleAddress {
  /** Any new text. For two minutes, a call with the same key adds no second message. */
  readonly idempotencyKey?: string | undefined;
}

export interface RunScheduleResult {
  readonly queue: string;
  /** The new message; if skipped, the one that waits or runs. */
  readonly messageId: string;
  readonly outcome: "added" | "skipped";
}

export interface AddScheduleResult extends Schedule {
  /** After a lost response, the repeated call reports `unchanged`. */
  readonly outcome: "created" | "replaced" | "unchanged";
}

export interface ScheduleListRequest {
  readonly namespace?: string | undefined;
  readonly cursor?: string | undefined;
}

export interface ScheduleList {
  readonly schedules: readonly Schedule[];
  readonly cursor: string | undefined;
  /** The store's clock, which occurrences follow. */
  readonly nowUnixMs?: number | undefined;
}

export interface RemoveScheduleResult {
  /** False if there was no such schedule. */
  readonly removed: boolean;
}

export interface Schedules {
  /** Creates a schedule, or replaces the one of that name. Idempotent. @throws invalid_schedule */
  add(request: AddScheduleRequest, call?: LockdCall): Promise<AddScheduleResult>;
  /** Lists the schedules of one namespace by name, 100 in a page. */
  list(request: ScheduleListRequest, call?: LockdCall): Promise<ScheduleList>;
  /** Ends a schedule. Messages that are already due stay in the queue. Idempotent. */
  remove(request: ScheduleAddress, call?: LockdCall): Promise<RemoveScheduleResult>;
  /** Adds a message now, unless `noOverlap` forbids it. @throws schedule_not_found */
  run(request: RunScheduleRequest, call?: LockdCall): Promise<RunScheduleResult>;
}
