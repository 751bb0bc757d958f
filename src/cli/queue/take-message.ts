// Forwarding

import { giveBack as nack } from "../../client/queue/deliveries.ts";
import { note } from "../output/output.ts";

export { closePayload, isEmptyQueue } from "../../client/queue/deliveries.ts";
export { writePayload } from "./receive.ts";
export const giveBack = (queues: Parameters<typeof nack>[0], one: Parameters<typeof nack>[1]) =>
  nack(queues, one, note);
