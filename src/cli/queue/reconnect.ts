// Forwarding

export { isRefusal, refusedPauseMs } from "../../client/queue/reconnect.ts";
