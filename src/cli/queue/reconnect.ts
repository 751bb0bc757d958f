// Forwarding

export {
  isRefusal,
  mayRetry,
  reconnectPauseMs,
  refusedPauseMs,
} from "../../client/queue/reconnect.ts";
