/**
 * Repeating jobs (docs/decisions/0037-schedules.md). A schedule is a record, and one delayed
 * message for its next occurrence, marked `nextOf`. The batch that first delivers that message,
 * skips it or cancels it, also creates its successor (`advance`). So nothing that happens to the
 * message can end the schedule, and of several processes that race only one creates the successor.
 */
import { failure } from "../../api/errors.ts";
import { plainJson, printJson } from "../../api/json-text.ts";
import { repeatWindowMs } from "../../api/message-batch.ts";
import { normalizeNamespace, normalizeQueue, shown } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type * as api from "../../api/schedules.ts";
import { schedulePayloadBytesMax } from "../../api/schedules.ts";
import type { EnginePorts } from "../../ports/engine-ports.ts";
import { present } from "../keys/checked-requests.ts";
import { also, type Decision, put, remove, type View, writesOf } from "../records/decision.ts";
import { callStore, unlessDamaged } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import { loadCron, type NextOccurrence, withStepRanges } from "./cron.ts";
import {
  isLeased,
  type Message,
  type MessageIds,
  type MessageLocator,
  type QueueId,
} from "./message.ts";
import type { MessageRead } from "./message-records.ts";
import { stateOf } from "./peek.ts";
import type { QueueRecords } from "./queue-records.ts";
import { checkEnqueue } from "./requests.ts";
import {
  asJob,
  attributesOf,
  endMsOf,
  messageOf,
  type ScheduleRecord,
  type StoredDefinition,
  scheduleCodec,
  schedulePrefix,
  skippedUntilMs,
} from "./schedule-record.ts";
import type { Obstacle } from "./transitions.ts";

/** Schedules in a page of a listing. */
const pageSize = 100;

/** Characters of a cron expression; enough to list every minute and hour. */
const cronLengthMax = 512;

/** Bytes of a schedule's own attributes as JSON, which leaves room for the two that lockd adds. */
const scheduleAttributesBytesMax = 1_800;

interface ScheduleDependencies extends Pick<EnginePorts, "store" | "clock" | "random"> {
  readonly defaultNamespace: string;
  readonly records: QueueRecords;
  readonly ids: MessageIds;
}

/** Both names are normalised. */
type ScheduleId = Pick<api.Schedule, "namespace" | "name">;

/** The record between two occurrences. */
type Continuation = Omit<ScheduleRecord, "dueMs" | "messageId">;

export class EngineSchedules implements api.Schedules {
  readonly #deps: ScheduleDependencies;

  constructor(deps: ScheduleDependencies) {
    this.#deps = deps;
  }

  cron(): Promise<NextOccurrence> {
    return loadCron();
  }

  async add(request: api.AddScheduleRequest): Promise<api.AddScheduleResult> {
    const { records, defaultNamespace } = this.#deps;
    const id = checkAddress(request, defaultNamespace);
    const definition = checkDefinition(request, defaultNamespace);
    const next = await this.cron();
    const added = await records.change((view): Decision<api.AddScheduleResult> => {
      const current = view.read(records.schedule(id));
      const isSame = JSON.stringify(current?.definition) === JSON.stringify(definition);
      if (current !== undefined && isSame && this.#waiting(view, id, current) !== undefined) {
        const result = { ...this.#describe(view, id, current), outcome: "unchanged" } as const;
        return { kind: "keep", result };
      }
      const ended = current && this.#end(view, id, current);
      const seenMs = Math.max(view.nowMs, current?.seenMs ?? 0);
      const { record, writes } = this.#begin(
        view,
        id,
        { ...ended?.rest, definition, seenMs },
        next,
      );
      const outcome = current === undefined ? "created" : "replaced";
      const result = { ...this.#describe(view, id, record), outcome } as const;
      return { kind: "write", writes: [...writes, ...(ended?.writes ?? [])], result };
    });
    await records.ensureMark(
      { namespace: id.namespace, queue: definition.queue } as QueueId,
      added,
    );
    return added;
  }

  async list({ cursor, ...request }: api.ScheduleListRequest): Promise<api.ScheduleList> {
    const { store, records, defaultNamespace } = this.#deps;
    const namespace = normalizeNamespace(request.namespace, defaultNamespace);
    const prefix = `${schedulePrefix}${namespace}/`;
    const after = cursor ? prefix + checkName(cursor, "cursor") : undefined;
    const { found, more } = await callStore(async () => {
      const { objects, more } = await store.scan(prefix, { after, limit: pageSize });
      const found = objects.map(({ name, bytes }) => {
        const record = scheduleCodec.decode(name, bytes).value;
        return { id: { namespace, name: name.slice(prefix.length) }, record };
      });
      return { found, more };
    });
    const jobs = found.flatMap(({ id, record: { last } }) => (last ? locatorOf(id, last) : []));
    return await records.change((view) => {
      // One read for the whole page.
      unlessDamaged(() => records.readAllIn(view, jobs));
      unlessDamaged(() => view.readAll(jobs.map((at) => records.letter(at))));
      const schedules = found.map(({ id, record }) => this.#describe(view, id, record));
      const next = more ? schedules.at(-1)?.name : undefined;
      return { kind: "keep", result: { schedules, cursor: next, nowUnixMs: view.nowMs } };
    });
  }

  async remove(request: api.ScheduleAddress): Promise<api.RemoveScheduleResult> {
    const { records, defaultNamespace } = this.#deps;
    const id = checkAddress(request, defaultNamespace);
    return await records.change((view): Decision<api.RemoveScheduleResult> => {
      const current = view.read(records.schedule(id));
      if (current === undefined) return { kind: "keep", result: { removed: view.isOvertaken } };
      const writes = [remove(records.schedule(id)), ...this.#end(view, id, current).writes];
      return { kind: "write", writes, result: { removed: true } };
    });
  }

  async run(request: api.RunScheduleRequest): Promise<api.RunScheduleResult> {
    const { records, ids, random, defaultNamespace } = this.#deps;
    const id = checkAddress(request, defaultNamespace);
    // This dedupe key lets a repeated call find its message. Users' keys begin with no space.
    const key = ` run ${id.name} ${present(request.idempotencyKey) || random.uuid()}`;
    return await records.change((view): Decision<api.RunScheduleResult> => {
      const record = view.read(records.schedule(id));
      if (record === undefined) {
        throw failure("schedule_not_found", `there is no schedule ${id.namespace}/${id.name}`);
      }
      const { definition } = record;
      const { queue } = definition;
      const at = locatorOf(id, { queue, messageId: ids.next() });
      const earlier = records.keyHolders(view, at, [key]).get(key)?.messageId;
      const result = { queue, messageId: earlier ?? at.messageId, outcome: "added" } as const;
      if (earlier !== undefined) return { kind: "keep", result };
      const busy = definition.noOverlap && this.#unfinished(view, id, record);
      if (busy) return { kind: "keep", result: { ...busy, outcome: "skipped" } };
      const atMs = view.nowMs;
      const occurrence = messageOf(id.name, definition, { atMs, correlationId: random.uuid() });
      const job = {
        ...asJob(occurrence, definition),
        dedupe: { key, untilMs: atMs + repeatWindowMs },
      };
      const last = { queue, messageId: at.messageId, atMs };
      const noted = put(records.schedule(id), { ...record, last });
      const mark = records.markPriorities(at, [job]);
      return {
        kind: "write",
        writes: [...writesOf(records.enqueue(view, at, job)), noted, ...mark],
        result,
      };
    });
  }

  /**
   * Completes a decision that delivers or cancels `seen`, a next occurrence, with its successor. An
   * occurrence that is skipped, or first needs a group or a TTL, is not delivered by this write.
   */
  advance<Result extends { readonly kind: string }>(
    view: View,
    seen: MessageRead,
    decision: Extract<Decision<Result>, { kind: "write" }>,
    next: NextOccurrence,
  ): Decision<Result | Obstacle> {
    const id = { namespace: seen.at.namespace, name: seen.current?.message.nextOf ?? "" };
    const record = view.read(this.#deps.records.schedule(id));
    if (record?.messageId !== seen.at.messageId) return decision;
    const { dueMs, definition } = record;
    const successor = (from: Continuation) => this.#begin(view, id, from, next).writes;
    if (decision.result.kind !== "delivered") {
      const seenMs = Math.max(view.nowMs, record.seenMs, dueMs);
      return also(decision, successor({ ...record, seenMs, skippedMs: dueMs }));
    }
    const { isSent, rest, writes } = this.#occur(view, id, record, seen);
    if (isSent && definition.group === undefined && definition.ttlMs === undefined) {
      return also(decision, successor(rest));
    }
    const result = isSent ? ({ kind: "later", untilMs: 0 } as const) : ({ kind: "gone" } as const);
    return { kind: "write", writes: [...writes, ...successor(rest)], result };
  }

  /** Makes the occurrence that is due an ordinary message, or skips it. */
  #occur(view: View, id: ScheduleId, record: ScheduleRecord, seen: MessageRead) {
    const { records } = this.#deps;
    const { definition, dueMs, messageId } = record;
    const job = definition.noOverlap ? this.#blockingJob(view, id, record) : undefined;
    const untilMs = skippedUntilMs(record, job, view.nowMs);
    if (untilMs >= dueMs) {
      // The successor may be due already: it is the first occurrence that is not skipped.
      const rest = { ...record, seenMs: Math.max(record.seenMs, untilMs), skippedMs: dueMs };
      const isExpiry = definition.ttlMs !== undefined && dueMs + definition.ttlMs <= view.nowMs;
      const deleted = records.toWrites(view, seen, { kind: "delete", isExpiry, result: undefined });
      return { isSent: false, rest, writes: writesOf(deleted) };
    }
    const seenMs = Math.max(view.nowMs, record.seenMs, dueMs);
    const rest = { ...record, seenMs, last: { queue: definition.queue, messageId, atMs: dueMs } };
    const next = asJob(seen.current?.message as Message, definition);
    return { isSent: true, rest, writes: writesOf(records.enterStored(view, seen, next)) };
  }

  /** Writes the record and the message of the first occurrence after `seenMs`. */
  #begin(view: View, id: ScheduleId, from: Continuation, next: NextOccurrence) {
    const { records, ids, random } = this.#deps;
    const { definition, seenMs } = from;
    const record = { ...from, dueMs: next(definition, seenMs), messageId: ids.next() };
    const occurrence = { atMs: record.dueMs, correlationId: random.uuid() };
    const message = messageOf(id.name, definition, occurrence);
    const created = records.created(view, nextOf(id, record), message);
    const mark = records.markPriorities(nextOf(id, record), [message]);
    return { record, writes: [put(records.schedule(id), record), created, ...mark] };
  }

  /** Deletes the message of the next occurrence. One that is due occurs. */
  #end(view: View, id: ScheduleId, record: ScheduleRecord) {
    const seen = this.#waiting(view, id, record);
    if (seen === undefined) return { rest: record, writes: [] };
    if (record.dueMs <= view.nowMs) return this.#occur(view, id, record, seen);
    const deletion = { kind: "delete", isCancel: true, result: undefined } as const;
    return { rest: record, writes: writesOf(this.#deps.records.toWrites(view, seen, deletion)) };
  }

  /** The message of the next occurrence. It is absent only if a damaged store has lost it. */
  #waiting(view: View, id: ScheduleId, record: ScheduleRecord): MessageRead | undefined {
    const seen = this.#deps.records.readIn(view, nextOf(id, record));
    return seen.current?.message.nextOf === undefined ? undefined : seen;
  }

  /** A damaged one is never delivered, so it must not hold up the schedule. */
  #lastJob(view: View, id: ScheduleId, { last }: ScheduleRecord): Message | undefined {
    const read = last && unlessDamaged(() => this.#deps.records.readIn(view, locatorOf(id, last)));
    return read && "value" in read ? read.value.current?.message : undefined;
  }

  /** The last job, unless it waits in the schedule's former queue, which may have no worker. */
  #blockingJob(view: View, id: ScheduleId, record: ScheduleRecord): Message | undefined {
    const job = this.#lastJob(view, id, record);
    if (job === undefined || record.last?.queue === record.definition.queue) return job;
    return isLeased(job, view.nowMs) ? job : undefined;
  }

  /** The job that waits or runs: the last one, or an occurrence that no consumer has taken yet. */
  #unfinished(view: View, id: ScheduleId, record: ScheduleRecord) {
    const { last, dueMs, definition } = record;
    const job = this.#blockingJob(view, id, record);
    if (last && job && endMsOf(job, view.nowMs) > view.nowMs) {
      return { queue: last.queue, messageId: last.messageId };
    }
    const isWaiting = dueMs <= view.nowMs && dueMs > skippedUntilMs(record, job, view.nowMs);
    return isWaiting ? { queue: definition.queue, messageId: record.messageId } : undefined;
  }

  #describe(view: View, id: ScheduleId, record: ScheduleRecord): api.Schedule {
    const { definition, dueMs, messageId, last, skippedMs } = record;
    const job = this.#lastJob(view, id, record);
    const letter = last && this.#deps.records.letter(locatorOf(id, last));
    const read = letter && unlessDamaged(() => view.read(letter));
    const isDead = read !== undefined && ("damage" in read || read.value !== undefined);
    const isLive = job !== undefined && endMsOf(job, view.nowMs) > view.nowMs;
    const ended = isDead ? "dead" : "finished";
    return {
      ...id,
      ...definition,
      attributes: attributesOf(definition),
      nextAtUnix: toSeconds(dueMs),
      nextMessageId: messageId,
      lastAtUnix: last && toSeconds(last.atMs),
      lastMessageId: last?.messageId,
      lastState: last && (isLive ? stateOf(job, view.nowMs) : ended),
      lastSkippedAtUnix: skippedMs && toSeconds(skippedMs),
    };
  }
}

function locatorOf(
  { namespace }: ScheduleId,
  { queue, messageId }: { readonly queue: string; readonly messageId: string },
): MessageLocator {
  return { namespace, queue, messageId } as MessageLocator;
}

function nextOf(id: ScheduleId, { definition: { queue }, messageId }: ScheduleRecord) {
  return locatorOf(id, { queue, messageId });
}

/** @throws invalid_namespace, invalid_schedule */
function checkAddress(request: api.ScheduleAddress, defaultNamespace: string): ScheduleId {
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  return { namespace, name: checkName(present(request.name), "schedule") };
}

/** The names of schedules follow the rule for those of queues. */
function checkName(raw: string, what: string): string {
  const name = orUndefined(() => normalizeQueue(raw));
  if (name !== undefined) return name;
  const rule = "must be 1 to 128 of a-z 0-9 . _ -, such as nightly-report";
  throw failure("invalid_schedule", `${what} "${shown(raw)}" ${rule}`);
}

/** `cron.ts` checks the expression and the zone. @throws invalid_schedule, as checkEnqueue */
function checkDefinition(
  request: api.AddScheduleRequest,
  defaultNamespace: string,
): StoredDefinition {
  const attributes = checkAttributes(request);
  checkDuration(request.visibilityMs, "visibility_ms");
  checkDuration(request.ttlMs, "ttl_ms");
  const options = checkEnqueue(request, defaultNamespace);
  const { payload = "" } = request;
  if (Buffer.byteLength(payload) > schedulePayloadBytesMax) {
    throw failure("invalid_schedule", `the payload has more than ${schedulePayloadBytesMax} bytes`);
  }
  const cron = withStepRanges(present(request.cron).toLowerCase().replace(/\s+/g, " "));
  if (cron.length > cronLengthMax) {
    throw failure("invalid_schedule", `the cron expression is longer than ${cronLengthMax} bytes`);
  }
  return {
    cron,
    // GMT is stored as UTC, so that both names give the same definition.
    timeZone: present(request.timeZone).replace(/^(gmt)?$/i, "UTC"),
    queue: options.target.queue,
    payload,
    payloadContentType: options.contentType,
    maxAttempts: options.maxAttempts,
    maxDeliveries: options.maxDeliveries,
    priority: options.priority,
    group: options.group,
    attributes,
    visibilityMs: options.defaultVisibilityMs,
    ttlMs: options.ttlMs || undefined,
    noOverlap: request.noOverlap === true || undefined,
  };
}

/** @throws invalid_schedule */
function checkDuration(ms: number | undefined, what: string): void {
  if (ms === undefined || (ms >= 0 && Number.isFinite(ms))) return;
  throw failure("invalid_schedule", `${what} must be 0 or more milliseconds`);
}

/** Their JSON; undefined if there are none. @throws invalid_schedule */
function checkAttributes({ attributes }: api.AddScheduleRequest): string | undefined {
  const names = Object.keys(plainJson(attributes) ?? {});
  if (names.length === 0) return undefined;
  const reserved = names.find((name) => name === "lockd_schedule" || name === "lockd_scheduled_at");
  if (reserved) throw failure("invalid_schedule", `attributes: lockd sets ${reserved} itself`);
  const text = orUndefined(() => printJson(attributes)) ?? "";
  if (text.startsWith("{") && Buffer.byteLength(text) <= scheduleAttributesBytesMax) return text;
  const rule = `a JSON object of at most ${scheduleAttributesBytesMax} bytes`;
  throw failure("invalid_schedule", `attributes must be ${rule}`);
}
