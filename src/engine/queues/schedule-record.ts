/** A schedule's record, and the rules for its occurrences. Pure. */
import { parsePassThrough, plainJson } from "../../api/json-text.ts";
import type { ScheduleDefinition } from "../../api/schedules.ts";
import { jsonCodec } from "../records/envelope.ts";
import { instantMsMax, isLeased, isPastTtl, isQueued, type Message } from "./message.ts";

export const schedulePrefix = "s/";

/** The attributes are JSON text, so that numbers keep their digits. */
export interface StoredDefinition extends Omit<ScheduleDefinition, "attributes"> {
  readonly attributes?: string | undefined;
}

/** The last message that a schedule has sent. */
export interface LastJob {
  readonly queue: string;
  readonly messageId: string;
  readonly atMs: number;
  /** When it left the queue; noted only with `noOverlap`. */
  readonly endedMs?: number;
}

/** Stored under `s/<namespace>/<name>`. */
export interface ScheduleRecord {
  readonly definition: StoredDefinition;
  /** The next occurrence, and its message. */
  readonly dueMs: number;
  readonly messageId: string;
  /** No occurrence up to this time is sent any more, so that a slower clock repeats none. */
  readonly seenMs: number;
  readonly last?: LastJob | undefined;
  readonly skippedMs?: number | undefined;
}

/** Format 2 is written only for a schedule with an option that format 1 lacks. */
export const scheduleCodec = jsonCodec<ScheduleRecord>(
  { letter: "J", noun: "schedule", formatMax: 2 },
  ({ definition: { group, attributes, visibilityMs, ttlMs, noOverlap } }) =>
    (group ?? attributes ?? visibilityMs ?? ttlMs ?? noOverlap) === undefined ? 1 : 2,
);

export function attributesOf({ attributes }: StoredDefinition): ScheduleDefinition["attributes"] {
  return attributes === undefined
    ? undefined
    : (parsePassThrough(attributes) as ScheduleDefinition["attributes"]);
}

/** The message for the time `atMs`, still without its group and TTL: see `asJob`. */
export function messageOf(
  name: string,
  definition: StoredDefinition,
  { atMs, correlationId }: { readonly atMs: number; readonly correlationId: string },
): Message {
  const { payload, payloadContentType, maxAttempts, maxDeliveries, priority } = definition;
  const bytes = new TextEncoder().encode(payload);
  const location = { kind: "inline", bytes } as const;
  const time = new Date(atMs).toISOString().replace(".000Z", "Z");
  const own = JSON.stringify({ lockd_schedule: name, lockd_scheduled_at: time });
  const attributes = definition.attributes?.replace(/}$/, `,${own.slice(1)}`) ?? own;
  return {
    nextOf: name,
    // The age of a queue's head then shows how late the job is.
    enqueuedAtMs: atMs,
    notVisibleUntilMs: atMs,
    attributes: attributesOf({ ...definition, attributes }),
    payload: { size: bytes.length, contentType: payloadContentType, location },
    correlationId,
    maxAttempts,
    maxDeliveries,
    priority,
    attempts: 0,
    failureAttempts: 0,
    fencingToken: 0,
    visibilityMs: 0,
    defaultVisibilityMs: definition.visibilityMs,
    expiresAtMs: undefined,
    dedupe: undefined,
    group: undefined,
  };
}

/** The schedule that a message's attributes name. Any producer can set them. */
export function scheduleNameOf({ attributes }: Message): string | undefined {
  const { lockd_schedule: name } = Object(plainJson(attributes));
  return typeof name === "string" && /^[a-z0-9._-]{1,128}$/.test(name) ? name : undefined;
}

/** Makes an occurrence an ordinary message. Before, it must neither expire nor block others. */
export function asJob(message: Message, { group, ttlMs }: StoredDefinition): Message {
  const expiresAtMs = ttlMs && Math.min(message.enqueuedAtMs + ttlMs, instantMsMax);
  return { ...message, nextOf: undefined, group, expiresAtMs };
}

/** When a job that is in the queue has stopped waiting and running; infinite if it has not. */
export function endMsOf(job: Message, nowMs: number): number {
  if (isLeased(job, nowMs) || (isQueued(job) && !isPastTtl(job, nowMs))) {
    return Number.POSITIVE_INFINITY;
  }
  return job.expiresAtMs ?? 0;
}

/**
 * The occurrences up to this time are skipped: they have expired, or the last job was not finished.
 * @param job the message of `last`, if it is still in the queue
 */
export function skippedUntilMs(
  { definition: { ttlMs, noOverlap }, last }: ScheduleRecord,
  job: Message | undefined,
  nowMs: number,
): number {
  const endedMs = job === undefined ? (last?.endedMs ?? 0) : endMsOf(job, nowMs);
  const busyUntilMs = noOverlap ? Math.min(endedMs - 1, nowMs) : 0;
  return Math.max(busyUntilMs, ttlMs === undefined ? 0 : nowMs - ttlMs);
}
