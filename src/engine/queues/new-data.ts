/**
 * What the records of queues add to the store. Deliveries and acks add nothing. Results, last
 * errors and the outcomes of cancels are left out when space is short: see `View.claimRoom`.
 */
import type { Growth } from "../records/record-kind.ts";
import type { StoredMessage } from "./message.ts";
import type { ScheduleRecord } from "./schedule-record.ts";

export const messageGrowth: Growth<StoredMessage> = {
  additionOf(before, { message }) {
    // The delivery of a schedule's occurrence creates the next one.
    if (before === undefined) return message.nextOf === undefined ? "data" : "entry";
    const isReplaced = message.unique !== undefined && message.payload !== before.message.payload;
    return isReplaced ? "data" : undefined;
  },
  // Such a batch is an ack, a purge, or the commit of a replacement.
  deletionExempts: true,
};

/** A dead letter takes the place of its message, and a redrive does the reverse. */
export const letterGrowth: Growth<StoredMessage> = { deletionExempts: true };

export const scheduleGrowth: Growth<ScheduleRecord> = {
  additionOf: (before) => (before === undefined ? "data" : undefined),
};
