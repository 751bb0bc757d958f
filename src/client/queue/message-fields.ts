/** Request fields and error checks for everything that dequeues or settles messages. */
import { failure, LockdApiError } from "../../api/errors.ts";
import { plainJson } from "../../api/json-text.ts";
import { lastErrorOf } from "../../api/last-error.ts";
import type { DamagedLetter, Delivery, ExtendResult, MessageAddress } from "../../api/queues.ts";
import { copyOfJson } from "../arguments/copies.ts";
import { blockSeconds, checkOwner, secondsOf } from "../calls/call-options.ts";
import { meansLeaseLost } from "../leases/lease-keeper.ts";
import type { DequeueOptions } from "./queue-types.ts";

/** Deliveries after which a message enqueued by the library or CLI becomes a dead letter. */
export const maxDeliveriesDefault = 100;

/** The request fields that dequeue and subscribe have in common. */
export function consumerFields(queue: string, options: DequeueOptions) {
  checkOwner(options.owner, "a consumer");
  return {
    queue,
    owner: options.owner,
    txnId: options.txnId,
    txnLocal: options.txnLocal,
    txnBound: options.txnBound === true ? true : undefined,
    visibilityTimeoutSeconds: secondsOf("visibilityMs", options.visibilityMs),
    waitSeconds: blockSeconds(options.waitMs),
    exact: true,
    startAfter: options.startAfter,
  };
}

/** The lease of a delivery or an extension; 0 for what the server left empty. */
export function visibilityOf(result: Delivery | ExtendResult) {
  return {
    visibilityMs: result.visibilityMs ?? result.visibilityTimeoutSeconds * 1_000,
    leaseExpiresAt: new Date(result.leaseExpiresAtMs ?? result.leaseExpiresAtUnix * 1_000),
  };
}

/** Assumed visibility timeout when the server reports none. */
export const visibilityMsUnknown = 30_000;

/** The attributes of a delivery, which a handler may change without changing the next one. */
export function attributesOf({ attributes }: Delivery): Record<string, unknown> {
  const plain = plainJson(attributes) as Record<string, unknown>;
  return Object.keys(plain).length === 0 ? {} : copyOfJson(plain);
}

/** The error of a nack as it is now, in the form in which it is stored. */
export function copyOfLastError(error: unknown): unknown {
  return copyOfJson(lastErrorOf(error));
}

/** True when the message is somebody else's by now, or gone. */
export function meansMessageLost(error: unknown): boolean {
  if (!(error instanceof LockdApiError)) return false;
  return (
    meansLeaseLost(error) || ["not_found", "queue_message_lease_mismatch"].includes(error.code)
  );
}

/** Milliseconds between extensions at most, because only an extension reveals a cancel. */
export const extendMsMax = 5_000;

/**
 * Makes a call on a held message. If the response to an extension was lost, our etag is stale. The
 * refusal then carries the current one, and the call is repeated with it.
 */
export async function withCurrentEtag<Request extends MessageAddress, Result>(
  request: Request,
  send: (request: Request) => Promise<Result>,
): Promise<Result> {
  try {
    return await send(request);
  } catch (error) {
    const metaEtag = error instanceof LockdApiError ? error.currentEtag : undefined;
    if (metaEtag === undefined || !isStaleEtag(error)) throw error;
    return await send({ ...request, metaEtag });
  }
}

/** True when we hold the message, but our etag of it or of its state is stale. */
export function isStaleEtag(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "cas_mismatch";
}

/** Damaged letters listed by id; the rest are only counted. */
const namedMax = 20;

/** The error that lists the damaged letters a call had to skip; undefined if there are none. */
export function damagedLetters(
  queue: string,
  damaged: readonly DamagedLetter[],
  what: "letters" | "messages" = "letters",
): LockdApiError | undefined {
  if (damaged.length === 0) return undefined;
  const named = damaged
    .slice(0, namedMax)
    .map(({ messageId, detail }) => `${messageId} (${detail})`);
  const more = damaged.length > namedMax ? [`${damaged.length - namedMax} more`] : [];
  const noun = what === "letters" ? "dead letter" : "message";
  const [some, remains] =
    damaged.length === 1
      ? [`1 ${noun}`, "stays as it is"]
      : [`${damaged.length} ${noun}s`, "stay as they are"];
  const detail = `${some} of ${queue} cannot be read and ${remains}: `;
  return failure("store_corrupt", detail + [...named, ...more].join("; "));
}

/** The fields that identify a delivery to ack, nack and extend. */
export function addressOf(delivery: Delivery): MessageAddress {
  const { namespace, queue, messageId, leaseId, fencingToken, metaEtag, state } = delivery;
  return {
    namespace,
    queue,
    messageId,
    leaseId,
    fencingToken,
    metaEtag,
    txnId: delivery.txnId === "" ? undefined : delivery.txnId,
    stateLeaseId: state?.leaseId,
    stateFencingToken: state?.fencingToken,
  };
}
