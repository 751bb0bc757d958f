import type { Delivery } from "../../api/queues.ts";
import { withEngineErrors } from "../store-failure.ts";
import { toSeconds } from "../time/seconds.ts";
import type { MessageLocator } from "./message.ts";
import type { CheckedDequeue } from "./requests.ts";
import { type Lookups, type NewDelivery, visibilityFields } from "./transitions.ts";

const noBytes = new Uint8Array(0);

export function deliveryOf(
  at: MessageLocator,
  { message, lease, etag, stateLease, keepsResult }: NewDelivery,
  { visibility }: CheckedDequeue,
  opened?: Lookups["payload"],
): Delivery {
  const { payload } = message;
  const body = typeof opened === "object" ? withEngineErrors(opened.body) : noBytes;
  const endUnix = toSeconds(message.notVisibleUntilMs);
  return {
    namespace: at.namespace,
    queue: at.queue,
    messageId: at.messageId,
    attempts: message.attempts,
    maxAttempts: message.maxAttempts,
    failureAttempts: message.failureAttempts,
    notVisibleUntilUnix: endUnix,
    ...visibilityFields(message, visibility),
    attributes: message.attributes ?? {},
    payloadContentType: payload.contentType,
    payloadBytes: payload.size,
    correlationId: message.correlationId,
    leaseId: lease.id,
    leaseExpiresAtUnix: endUnix,
    fencingToken: lease.fencingToken,
    txnId: lease.txnId,
    metaEtag: etag,
    state: stateLease && {
      etag: message.stateEtag ?? "",
      leaseId: stateLease.id,
      leaseExpiresAtUnix: endUnix,
      fencingToken: stateLease.fencingToken,
      txnId: stateLease.txnId,
    },
    payload: payload.location.kind === "inline" ? payload.location.bytes : body,
    ...(keepsResult && { keepsResult }),
  };
}
