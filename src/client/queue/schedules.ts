/** The library's calls for repeating jobs. */
import { pagesOf } from "../../api/call.ts";
import { msOfSeconds } from "../../api/exact-seconds.ts";
import { plainJson } from "../../api/json-text.ts";
import type * as protocol from "../../api/schedules.ts";
import { utf8Text } from "../../platform/bytes/buffers.ts";
import { invalidOption, isJsonPayload } from "../arguments/argument-checks.ts";
import { checkCalls } from "../arguments/checked-calls.ts";
import { copyOfJson } from "../arguments/copies.ts";
import { jsonBody } from "../calls/body-input.ts";
import { callOptions, secondsOf } from "../calls/call-options.ts";
import type { InNamespace } from "../calls/call-types.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { warnProgram } from "../calls/client-options.ts";
import type { Destination } from "../calls/lost-data.ts";
import { unknownIfAborted } from "../calls/outcome.ts";
import { inNamespace, type Signatures } from "../calls/signatures.ts";
import { mintRepeatKey } from "../retry/repeats.ts";
import { cronWarning } from "./cron-warning.ts";
import { maxDeliveriesDefault } from "./message-fields.ts";
import type { ScheduleApi, ScheduleOptions } from "./schedule-types.ts";

const scheduleOptions = {
  cron: "text",
  timeZone: "text",
  queue: "queue",
  payload: "any",
  contentType: "text",
  maxAttempts: "number",
  maxDeliveries: "number",
  priority: "number",
  group: "text",
  attributes: "attributes",
  visibilityMs: "ms",
  ttlMs: "ms",
  noOverlap: "flag",
  ...inNamespace,
} as const;

const byName = [
  ["name", "text"],
  ["options?", inNamespace],
] as const;

const signatures = {
  add: [
    ["name", "text"],
    ["options", scheduleOptions],
  ],
  list: [["options?", inNamespace]],
  remove: byName,
  run: byName,
} as const satisfies Signatures<ScheduleApi>;

export function scheduleApi(client: ClientBase): ScheduleApi {
  const namespaceOf = (options: InNamespace | undefined) =>
    callOptions(options).namespace ?? client.namespace;
  const api: ScheduleApi = {
    async add(name, options) {
      const { cron, timeZone, queue, maxAttempts, priority, group } = options;
      const { maxDeliveries = maxDeliveriesDefault } = options;
      const request = {
        namespace: namespaceOf(options),
        name,
        cron,
        timeZone,
        queue,
        ...payloadOf(options, { options: client.options, namespace: namespaceOf(options), queue }),
        maxAttempts,
        maxDeliveries,
        priority,
        group: group || undefined,
        attributes: copyOfJson(options.attributes),
        visibilityMs: msOf("visibilityMs", options.visibilityMs),
        ttlMs: msOf("ttlMs", options.ttlMs),
        noOverlap: Boolean(options.noOverlap),
      };
      const added = await client.lockd.schedules.add(request, client.transportOptions(options));
      const warning = cronWarning(added.cron);
      if (warning) warnProgram(client.options.logger, "client.schedule.unlike_cron", warning);
      return infoOf(added);
    },

    async *list(options) {
      const read = (cursor?: string) =>
        client.lockd.schedules.list(
          { namespace: namespaceOf(options), cursor },
          client.transportOptions(options),
        );
      for await (const page of pagesOf(read)) yield* page.schedules.map(infoOf);
    },

    async remove(name, options) {
      const request = { namespace: namespaceOf(options), name };
      return (await client.lockd.schedules.remove(request, client.transportOptions(options)))
        .removed;
    },

    run(name, options) {
      const request = { namespace: namespaceOf(options), name, idempotencyKey: mintRepeatKey() };
      const call = client.transportOptions(options);
      return unknownIfAborted(call, (noted) => client.lockd.schedules.run(request, noted));
    },
  };
  return checkCalls(api, signatures, ["list"]);
}

function payloadOf({ payload, contentType }: ScheduleOptions, destination: Destination) {
  const given = payload ?? "";
  if (typeof given === "string") return { payload: given, payloadContentType: contentType };
  if (!isJsonPayload(given)) {
    throw invalidOption("add: payload must be a string, a plain object or an array");
  }
  return {
    payload: utf8Text(jsonBody(given, destination)),
    payloadContentType: contentType ?? "application/json",
  };
}

/** @throws LockdConfigError */
function msOf(name: string, ms: number | undefined): number | undefined {
  const seconds = secondsOf(name, ms);
  return seconds && msOfSeconds(seconds);
}

function infoOf<Stored extends protocol.Schedule>(stored: Stored) {
  const { nextAtUnix, lastAtUnix, lastSkippedAtUnix, ...rest } = stored;
  return {
    ...rest,
    attributes: plainJson(rest.attributes ?? {}) as Record<string, unknown>,
    nextAt: new Date(nextAtUnix * 1000),
    ...(lastAtUnix && { lastAt: new Date(lastAtUnix * 1000) }),
    ...(lastSkippedAtUnix && { lastSkippedAt: new Date(lastSkippedAtUnix * 1000) }),
  };
}
