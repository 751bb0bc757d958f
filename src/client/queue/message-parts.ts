/** What a message uses of its client, and what it reports back. */
import type { Delivery, Queues } from "../../api/queues.ts";
import type { TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientBase } from "../calls/client-base.ts";
import type { ResolvedSessionOptions } from "../calls/client-options.ts";
import { sentMessagesOf } from "../calls/sent-messages.ts";

/** Extends a message's lease in the background; stopped while other calls change the message. */
export interface Extender {
  start(): void;
  /** Resolves when no extension is under way any more. */
  stop(): Promise<void>;
}

/** The parts of a client that a message uses; `lockd work` provides its own. */
export interface MessageHost extends Pick<ClientBase, "transportOptions"> {
  readonly lockd: { readonly queues: Pick<Queues, "ack" | "nack" | "extend"> };
  readonly options: Pick<
    ResolvedSessionOptions,
    "clock" | "random" | "closeTimeoutMs" | "logger"
  > & { readonly errorDetails?: boolean | undefined };
}

export interface MessageInfo {
  readonly delivery: Delivery;
  readonly endpoint: string;
  readonly onCloseDelayMs?: number | undefined;
  /** By the client's clock, the earliest time at which the lease can have begun. */
  readonly sentAt: number;
  /** Reads the state of the caller's transaction, if the message was dequeued in one. */
  readonly txnState?: ((call: TransportCall) => Promise<TxnState>) | undefined;
}

/** Accounts for the messages that the client has sent under the id of a settled delivery. */
export function afterSettlement(
  { options }: MessageHost,
  { delivery: { txnId, messageId, queue }, txnState }: MessageInfo,
  isAck: boolean,
): Promise<void> | undefined {
  const sent = sentMessagesOf(options);
  const isImplicit = txnState === undefined;
  if (isImplicit || !isAck) sent.endHold(txnId);
  if (!isImplicit || !isAck) sent.forget(txnId);
  if (!sent.has(txnId)) return undefined;
  return sent.warnIfLeft(txnId, `the ack of message ${messageId} of ${queue}`);
}
