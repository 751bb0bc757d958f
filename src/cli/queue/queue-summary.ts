// Forwarding

export { lostPayloadLines } from "./queue-output.ts";
