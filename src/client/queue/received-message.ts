import type { DequeueRequest } from "../../api/queues.ts";
import type { TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { LeaseHost } from "../leases/held-lease.ts";
import { deliveryShortenedTo, warnOfShort } from "../leases/short-lease.ts";
import { Message } from "./message.ts";
import type { MessageHost, MessageInfo } from "./message-parts.ts";
import { QueueState } from "./queue-state.ts";

/** Wraps a delivery for library users, with its state if that was requested. */
export function receivedMessage(
  client: MessageHost & LeaseHost,
  fields: MessageInfo,
  { txnId, visibilityTimeoutSeconds: requested }: DequeueRequest,
): Message {
  const { delivery, endpoint } = fields;
  const granted = deliveryShortenedTo(delivery, requested);
  warnOfShort(client.options, "a message", { granted, requested });
  const { state } = delivery;
  const txnState = async (call: TransportCall): Promise<TxnState> =>
    (await client.lockd.transactions.replay({ txnId: delivery.txnId }, call)).state;
  const info = txnId === undefined ? fields : { ...fields, txnState };
  if (state === undefined) return new Message(client, info);
  return new Message(client, info, new QueueState(client, delivery, state, endpoint));
}
