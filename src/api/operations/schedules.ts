/** The calls of schedules. `add` can replace a schedule, so it needs the rights of `remove`. */
import type * as api from "../schedules.ts";
import * as is from "./fields.ts";
import { plainOperations } from "./operation.ts";

const address = { namespace: is.textOrQuery, name: is.optionalText };

export const scheduleFields: is.Fields<api.Schedule> = {
  namespace: is.text,
  name: is.text,
  cron: is.text,
  timeZone: is.text,
  queue: is.text,
  payload: is.textOr(""),
  payloadContentType: is.text,
  maxAttempts: is.count,
  maxDeliveries: is.count,
  priority: is.count,
  nextAtUnix: is.integer,
  nextMessageId: is.text,
};

export const scheduleCalls = plainOperations("schedules", {
  add: {
    name: "schedule.add",
    path: "/v1/x/schedule/add",
    methods: ["POST"],
    access: "read and write",
    changes: true,
    request: {
      ...address,
      cron: is.optionalText,
      timeZone: is.optionalText,
      queue: is.optionalText,
      payload: { ...is.optionalText, ownLimit: true },
      payloadContentType: is.optionalText,
      maxAttempts: is.optionalInteger,
      maxDeliveries: is.optionalInteger,
      priority: is.optionalInteger,
    },
    response: { ...scheduleFields, outcome: is.oneOf(["created", "replaced", "unchanged"]) },
  },

  list: {
    name: "schedule.list",
    path: "/v1/x/schedule/list",
    methods: ["POST"],
    access: "read",
    changes: false,
    mayBeEmpty: true,
    // A page of the largest payloads, with every byte escaped.
    responseBytesMax: 8 * 1024 * 1024,
    request: { namespace: is.textOrQuery, cursor: is.optionalText },
    response: {
      schedules: { ...is.listOf(scheduleFields), required: true },
      cursor: is.optionalText,
      nowUnixMs: is.optionalInteger,
    },
  },

  remove: {
    name: "schedule.remove",
    path: "/v1/x/schedule/remove",
    methods: ["POST"],
    access: "read and write",
    changes: true,
    request: address,
    response: { removed: is.flag },
  },
});
