/** The library's calls for repeating jobs. */
import { pagesOf } from "../../api/call.ts";
import type * as protocol from "../../api/schedules.ts";
import { utf8Text } from "../../platform/bytes/buffers.ts";
import { jsonBody } from "../body-input.ts";
import { callOptions } from "../call-options.ts";
import type { InNamespace } from "../call-types.ts";
import type { ClientBase } from "../client-base.ts";
import { invalidOption, isJsonPayload } from "../guard/argument-checks.ts";
import { guard } from "../guard/guard.ts";
import { inNamespace, type Signatures } from "../guard/signatures.ts";
import { maxDeliveriesDefault } from "./message-fields.ts";
import type { ScheduleApi, ScheduleOptions } from "./schedule-types.ts";

const options = {
  cron: "text",
  timeZone: "text",
  queue: "queue",
  payload: "any",
  contentType: "text",
  maxAttempts: "number",
  maxDeliveries: "number",
  priority: "number",
  ...inNamespace,
} as const;

const signatures = {
  add: [
    ["name", "text"],
    ["options", options],
  ],
  list: [["options?", inNamespace]],
  remove: [
    ["name", "text"],
    ["options?", inNamespace],
  ],
} as const satisfies Signatures<ScheduleApi>;

export function scheduleApi(client: ClientBase): ScheduleApi {
  const namespaceOf = (o: InNamespace | undefined) => callOptions(o).namespace ?? client.namespace;
  const api: ScheduleApi = {
    async add(name, o) {
      const { cron, timeZone, queue, maxAttempts, priority } = o;
      const { maxDeliveries = maxDeliveriesDefault } = o;
      const when = { namespace: namespaceOf(o), name, cron, timeZone, queue };
      const request = { ...when, ...payloadOf(o), maxAttempts, maxDeliveries, priority };
      return infoOf(await client.lockd.schedules.add(request, client.carrierCall(o)));
    },

    async *list(o) {
      const read = (cursor?: string) =>
        client.lockd.schedules.list({ namespace: namespaceOf(o), cursor }, client.carrierCall(o));
      for await (const page of pagesOf(read)) yield* page.schedules.map(infoOf);
    },

    async remove(name, o) {
      const request = { namespace: namespaceOf(o), name };
      return (await client.lockd.schedules.remove(request, client.carrierCall(o))).removed;
    },
  };
  return guard(api, signatures, ["list"]);
}

function payloadOf({ payload, contentType }: ScheduleOptions) {
  const given = payload ?? "";
  if (typeof given === "string") return { payload: given, payloadContentType: contentType };
  if (!isJsonPayload(given)) {
    throw invalidOption("add: payload must be a string, a plain object or an array");
  }
  return {
    payload: utf8Text(jsonBody(given)),
    payloadContentType: contentType ?? "application/json",
  };
}

function infoOf<Stored extends protocol.Schedule>({ nextAtUnix, ...rest }: Stored) {
  return { ...rest, nextAt: new Date(nextAtUnix * 1000) };
}
