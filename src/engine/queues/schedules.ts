/**
 * Repeating jobs (docs/decisions/0037-schedules.md). A schedule is a record, and one delayed
 * message for its next occurrence, marked `nextOf`. The batch that first delivers that message, or
 * cancels it, also creates its successor (`changeWithLookups`). So nothing that happens to the
 * message can end the schedule, and of several processes that race only one creates the successor.
 */
import { failure } from "../../api/errors.ts";
import { normalizeNamespace, normalizeQueue, shown } from "../../api/names.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type * as api from "../../api/schedules.ts";
import { schedulePayloadBytesMax } from "../../api/schedules.ts";
import { present } from "../keys/checked-requests.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import {
  type Decision,
  put,
  remove,
  type View,
  type Write,
  writesOf,
} from "../records/decision.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import { callStore } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import { loadCron, type NextOccurrence } from "./cron.ts";
import type { Message, MessageIds, MessageLocator } from "./message.ts";
import type { QueueRecords } from "./queue-records.ts";
import { checkEnqueue } from "./requests.ts";

export const schedulePrefix = "s/";

/** Stored under `s/<namespace>/<name>`. */
interface ScheduleRecord {
  readonly definition: api.ScheduleDefinition;
  /** The next occurrence, and its message. */
  readonly dueMs: number;
  readonly messageId: string;
  /** The latest time that a writer has seen, so that a slower clock repeats no occurrence. */
  readonly seenMs: number;
}

export const scheduleCodec = jsonCodec<ScheduleRecord>({ letter: "J", noun: "schedule" });

/** Schedules in a page of a listing. */
const pageSize = 100;

/** Characters of a cron expression; enough to list every minute and hour. */
const cronLengthMax = 512;

interface ScheduleDependencies extends Pick<EnginePorts, "store" | "clock" | "random"> {
  readonly defaultNamespace: string;
  readonly records: QueueRecords;
  readonly ids: MessageIds;
}

/** Both names are normalised. */
type ScheduleId = Pick<api.Schedule, "namespace" | "name">;

export class EngineSchedules implements api.Schedules {
  readonly #deps: ScheduleDependencies;
  readonly #kind = new RecordKind(scheduleCodec, { bytesMax: 0, isPermanent: false });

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
    return await records.change((view): Decision<api.AddScheduleResult> => {
      const current = view.read(this.#ref(id));
      const waiting = current && this.#waiting(view, id, current);
      const isSame = JSON.stringify(current?.definition) === JSON.stringify(definition);
      if (current !== undefined && waiting !== undefined && isSame) {
        return { kind: "keep", result: { ...describe(id, current), outcome: "unchanged" } };
      }
      const ending = this.#end(view, id, current);
      const seenMs = Math.max(view.nowMs, current?.seenMs ?? 0);
      const { record, writes } = this.#begin(view, id, { definition, seenMs }, next);
      const outcome = current === undefined ? "created" : "replaced";
      const result = { ...describe(id, record), outcome } as const;
      return { kind: "write", writes: [...writes, ...ending], result };
    });
  }

  async list({ cursor, ...request }: api.ScheduleListRequest): Promise<api.ScheduleList> {
    const { store, clock, defaultNamespace } = this.#deps;
    const namespace = normalizeNamespace(request.namespace, defaultNamespace);
    const prefix = `${schedulePrefix}${namespace}/`;
    const after = cursor ? prefix + checkName(cursor, "cursor") : undefined;
    return await callStore(async () => {
      const { objects, more } = await store.scan(prefix, { after, limit: pageSize });
      const schedules = objects.map(({ name, bytes }) => {
        const id = { namespace, name: name.slice(prefix.length) };
        return describe(id, scheduleCodec.decode(name, bytes).value);
      });
      const next = more ? schedules.at(-1)?.name : undefined;
      return { schedules, cursor: next, nowUnixMs: clock.wallMs() };
    });
  }

  async remove(request: api.ScheduleAddress): Promise<api.RemoveScheduleResult> {
    const id = checkAddress(request, this.#deps.defaultNamespace);
    return await this.#deps.records.change((view): Decision<api.RemoveScheduleResult> => {
      const current = view.read(this.#ref(id));
      if (current === undefined) return { kind: "keep", result: { removed: view.isOvertaken } };
      const writes = [remove(this.#ref(id)), ...this.#end(view, id, current)];
      return { kind: "write", writes, result: { removed: true } };
    });
  }

  /** The writes for the batch that delivers or cancels `at`, the next occurrence of `name`. */
  successor(view: View, at: MessageLocator, name: string, next: NextOccurrence): readonly Write[] {
    const id = { namespace: at.namespace, name };
    const current = view.read(this.#ref(id));
    if (current?.messageId !== at.messageId) return [];
    const seenMs = Math.max(view.nowMs, current.seenMs);
    return this.#begin(view, id, { ...current, seenMs }, next).writes;
  }

  /** Writes the record and the message of the first occurrence after both `seenMs` and `dueMs`. */
  #begin(
    view: View,
    id: ScheduleId,
    from: Pick<ScheduleRecord, "definition" | "seenMs"> & { readonly dueMs?: number },
    next: NextOccurrence,
  ) {
    const { records, ids, random } = this.#deps;
    const { definition, seenMs } = from;
    const dueMs = next(definition, Math.max(seenMs, from.dueMs ?? 0));
    const record = { definition, dueMs, messageId: ids.next(), seenMs };
    const message = messageOf(id, record, random.uuid());
    const created = records.created(view, locatorOf(id, record), message);
    return { record, writes: [put(this.#ref(id), record), created] };
  }

  /** Deletes the message of the next occurrence. One that is due stays, as an ordinary message. */
  #end(view: View, id: ScheduleId, record: ScheduleRecord | undefined) {
    const message = record && this.#waiting(view, id, record);
    if (record === undefined || message === undefined) return [];
    const { records } = this.#deps;
    const seen = records.readIn(view, locatorOf(id, record));
    const kind = record.dueMs <= view.nowMs ? "put" : "delete";
    const next = { ...message, nextOf: undefined };
    return writesOf(
      records.toWrites(view, seen, { kind, next, isCancel: true, result: undefined }),
    );
  }

  /** The message of the next occurrence. It is absent only if a damaged store has lost it. */
  #waiting(view: View, id: ScheduleId, record: ScheduleRecord): Message | undefined {
    const message = this.#deps.records.readIn(view, locatorOf(id, record)).current?.message;
    return message?.nextOf === undefined ? undefined : message;
  }

  #ref({ namespace, name }: ScheduleId) {
    return { kind: this.#kind, name: `${schedulePrefix}${namespace}/${name}` };
  }
}

function locatorOf({ namespace }: ScheduleId, { definition, messageId }: ScheduleRecord) {
  return { namespace, queue: definition.queue, messageId } as MessageLocator;
}

function describe(id: ScheduleId, { definition, dueMs, messageId }: ScheduleRecord): api.Schedule {
  return { ...id, ...definition, nextAtUnix: toSeconds(dueMs), nextMessageId: messageId };
}

function messageOf({ name }: ScheduleId, record: ScheduleRecord, correlationId: string): Message {
  const { payload, payloadContentType, maxAttempts, maxDeliveries, priority } = record.definition;
  const bytes = new TextEncoder().encode(payload);
  const location = { kind: "inline", bytes } as const;
  const time = new Date(record.dueMs).toISOString().replace(".000Z", "Z");
  return {
    nextOf: name,
    // The age of a queue's head then shows how late the job is.
    enqueuedAtMs: record.dueMs,
    notVisibleUntilMs: record.dueMs,
    attributes: { lockd_schedule: name, lockd_scheduled_at: time },
    payload: { size: bytes.length, contentType: payloadContentType, location },
    ...{ correlationId, maxAttempts, maxDeliveries, priority },
    ...{ attempts: 0, failureAttempts: 0, fencingToken: 0, visibilityMs: 0 },
    ...{ defaultVisibilityMs: undefined, expiresAtMs: undefined },
    ...{ dedupe: undefined, group: undefined },
  };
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
): api.ScheduleDefinition {
  const options = checkEnqueue(request, defaultNamespace);
  const { payload = "" } = request;
  if (Buffer.byteLength(payload) > schedulePayloadBytesMax) {
    throw failure("invalid_schedule", `the payload has more than ${schedulePayloadBytesMax} bytes`);
  }
  const cron = present(request.cron).toLowerCase().replace(/\s+/g, " ");
  if (cron.length > cronLengthMax) {
    throw failure("invalid_schedule", `the cron expression is longer than ${cronLengthMax} bytes`);
  }
  return {
    cron,
    timeZone: present(request.timeZone) || "UTC",
    queue: options.target.queue,
    payload,
    payloadContentType: options.contentType,
    maxAttempts: options.maxAttempts,
    maxDeliveries: options.maxDeliveries,
    priority: options.priority,
  };
}
