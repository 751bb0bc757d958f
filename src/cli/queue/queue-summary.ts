// Forwarding

export { checkedQueues } from "../../client/queue/bulk-calls.ts";
export { lostPayloadLines } from "./queue-output.ts";
