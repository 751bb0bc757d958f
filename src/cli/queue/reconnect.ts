// Forwarding
export { mayRetry, reconnectPauseMs, refusedPauseMs } from "../../client/queue/reconnect.ts";
export { isRefusal } from "../../client/queue/reconnect.ts";
