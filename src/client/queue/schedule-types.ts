/** The library's public types for repeating jobs. */
import type * as protocol from "../../api/schedules.ts";
import type { CallOptions, InNamespace } from "../calls/call-types.ts";
import type { EnqueueOptions } from "./queue-types.ts";

/** When a schedule sends which message. */
export interface ScheduleOptions
  extends protocol.OccurrenceOptions,
    Pick<
      EnqueueOptions,
      "namespace" | "contentType" | "maxAttempts" | "maxDeliveries" | "priority"
    > {
  /** Five fields, such as `0 3 * * *`, or a name such as `@daily`. */
  cron: string;
  /** An IANA name such as `Europe/Berlin`. Default: `UTC`. */
  timeZone?: string | undefined;
  queue: string;
  /** Text, or a plain object or array, which is sent as JSON; up to 8 KiB. Default: empty. */
  payload?: string | object | undefined;
}

/** A schedule as it is stored. */
export interface ScheduleInfo
  extends Omit<protocol.Schedule, "nextAtUnix" | "lastAtUnix" | "lastSkippedAtUnix"> {
  /** The next occurrence. In the past while its message waits for a consumer. */
  readonly nextAt: Date;
  /** The last occurrence that a consumer has come to, or the last `run`, if any. */
  readonly lastAt?: Date;
  /** The last occurrence that overlapped, expired before its delivery, or was cancelled. */
  readonly lastSkippedAt?: Date;
}

/** Repeating jobs. Their messages have the attributes `lockd_schedule` and `lockd_scheduled_at`. */
export interface ScheduleApi {
  /**
   * Creates a schedule, or replaces the one of that name. The same call again changes nothing.
   * @example await lockd.schedules.add("nightly", { cron: "0 3 * * *", queue: "reports" });
   */
  add(
    name: string,
    options: ScheduleOptions & CallOptions,
  ): Promise<ScheduleInfo & Pick<protocol.AddScheduleResult, "outcome">>;
  /** The schedules of a namespace, by name. */
  list(options?: InNamespace): AsyncIterable<ScheduleInfo>;
  /** Ends a schedule; false if there was none. Messages that are already due stay in the queue. */
  remove(name: string, options?: InNamespace): Promise<boolean>;
  /**
   * Adds the schedule's message now. `noOverlap` skips it while the last one waits or runs.
   * @throws schedule_not_found
   */
  run(name: string, options?: InNamespace): Promise<protocol.RunScheduleResult>;
}
