/** The calls that queue clients make, with the details that the checks need. */
import type { BatchMessage, MessageBatch } from "../../../src/api/message-batch.ts";
import type {
  DeadLetterSelection,
  DeliveredState,
  EnqueueRequest,
} from "../../../src/api/queues.ts";
import { wholeBody } from "../response.ts";
import { payloadText, type SeenDelivery, seen } from "./delivery.ts";
import type { QueueCall } from "./queue-network.ts";

export function enqueueCall(
  request: EnqueueRequest,
  payload: string,
  bytes: Uint8Array = Buffer.from(payload),
): QueueCall {
  return {
    verb: request.txnId === undefined ? "enqueue" : "stage",
    about: { ...request, payload },
    run: (queues, signal) => queues.enqueue(request, bytes, { signal }),
  };
}

/** `batch` is its name in the checks. */
export function batchCall(
  queue: string,
  batch: string,
  parts: readonly (Omit<BatchMessage, "payload"> & { readonly payload: string })[],
  { idempotencyKey = batch, txnId }: Pick<MessageBatch, "idempotencyKey" | "txnId"> = {},
): QueueCall {
  const messages = parts.map((one) => ({ ...one, payload: Buffer.from(one.payload) }));
  const request = { queue, messages, idempotencyKey, txnId };
  return {
    verb: txnId === undefined ? "enqueue" : "stage",
    about: {},
    parts: parts.map((one) => ({
      ...one,
      queue,
      batch,
      txnId,
      delaySeconds: (one.delayMs ?? 0) / 1000,
    })),
    run: async (queues, signal) => (await queues.enqueueMany(request, { signal })).messages,
  };
}

export interface DequeueOptions {
  readonly waitSeconds: number;
  readonly pageSize: number;
  readonly visibilitySeconds: number;
  readonly withState?: boolean;
  /** The transaction to which the delivery is bound. */
  readonly txnId?: string;
}

export function dequeueCall(queue: string, owner: string, ask: DequeueOptions): QueueCall {
  const { waitSeconds, pageSize, visibilitySeconds, withState, txnId } = ask;
  const bound = txnId === undefined ? {} : { txnId, txnBound: true };
  const request = { queue, owner, waitSeconds, pageSize, withState, ...bound };
  return {
    verb: "dequeue",
    about: { queue, owner, waitSeconds, pageSize, withState, txnId },
    run: async (queues, signal) => {
      const page = await queues.dequeue(
        { ...request, visibilityTimeoutSeconds: visibilitySeconds },
        { signal },
      );
      return Promise.all(page.map(seen));
    },
  };
}

/** The last error of every failure. */
export const jobError = "the job has failed";

export function settleCall(
  verb: "ack" | "nack" | "extend",
  delivery: SeenDelivery,
  extra: { metaEtag?: string; intent?: string; delaySeconds?: number; extendBySeconds?: number },
): QueueCall {
  const { queue, messageId, leaseId, fencingToken, txnId, state } = delivery;
  const stateLeaseId = state?.leaseId;
  const claim =
    state === undefined
      ? {}
      : { stateLeaseId, stateFencingToken: state.fencingToken, stateEtag: state.etag };
  const { intent } = extra;
  const isFailure = verb === "nack" && intent !== "defer" && intent !== "unseen";
  const request = { ...delivery, ...claim, ...extra, ...(isFailure && { lastError: jobError }) };
  const about = { queue, messageId, leaseId, fencingToken, txnId, stateLeaseId, ...extra, intent };
  return { verb, about, run: (queues) => queues[verb](request) };
}

/** A state as its holder reads it. */
export interface SeenState {
  /** undefined: there is none. */
  readonly value: string | undefined;
}

interface Held {
  readonly delivery: SeenDelivery;
  readonly state: DeliveredState;
}

function stateAddress({ delivery, state }: Held) {
  const { leaseId, fencingToken, txnId } = state;
  const key = `q/${delivery.queue}/state/${delivery.messageId}`;
  return { key, leaseId, fencingToken, txnId };
}

function aboutState({ delivery: { messageId }, state }: Held) {
  return { ownerId: messageId, stateLeaseId: state.leaseId, stateToken: state.fencingToken };
}

export function readStateCall(held: Held): QueueCall {
  return {
    verb: "readState",
    about: aboutState(held),
    run: async (_queues, _signal, lockd): Promise<SeenState> => {
      const { exists, body } = await lockd.get(stateAddress(held));
      if (!exists) return { value: undefined };
      const bytes = await wholeBody(body);
      return { value: (JSON.parse(Buffer.from(bytes).toString()) as { v: string }).v };
    },
  };
}

export function writeStateCall(held: Held, value: string): QueueCall {
  return {
    verb: "writeState",
    about: { ...aboutState(held), value },
    run: async (_queues, signal, lockd) => {
      const body = Buffer.from(JSON.stringify({ v: value }));
      await lockd.update(stateAddress(held), body, { signal });
      return {};
    },
  };
}

export interface SeenLetter {
  readonly messageId: string;
  readonly attempts: number;
  readonly failureAttempts: number;
}

export function lettersCall(queue: string, cursor: string | undefined): QueueCall {
  return {
    verb: "letters",
    about: { queue, cursor },
    run: async (queues): Promise<readonly SeenLetter[]> => {
      const { letters } = await queues.deadLetters({ queue, cursor, limit: 20 });
      return letters.map(({ messageId, attempts, failureAttempts }) => {
        return { messageId, attempts, failureAttempts };
      });
    },
  };
}

export function letterCall(queue: string, letterId: string): QueueCall {
  return {
    verb: "letter",
    about: { queue, letterId },
    run: async (queues) => {
      const { payload } = await queues.deadLetter({ queue, messageId: letterId });
      return payloadText(await wholeBody(payload));
    },
  };
}

/** Calls `page` with each cursor that it returns, as the library does. Returns all responses. */
export async function allPages<Page extends { readonly cursor?: string | undefined }>(
  page: (cursor: string | undefined) => Promise<Page>,
): Promise<readonly Page[]> {
  const pages = [await page(undefined)];
  for (let cursor = pages[0]?.cursor; cursor !== undefined; cursor = pages.at(-1)?.cursor) {
    pages.push(await page(cursor));
  }
  return pages;
}

/** One page of a redrive of all letters. `walk` names that redrive in the checks. */
export function redrivePageCall(
  walk: string,
  page: Pick<DeadLetterSelection, "queue" | "limit" | "cursor">,
): QueueCall {
  const run: QueueCall["run"] = (queues) => queues.redrive({ ...page, all: true });
  return { verb: "redrive", about: { ...page, walk }, run };
}

/** Redrives or purges one letter, or all letters of the queue. */
export function changeCall(
  verb: "redrive" | "purge",
  queue: string,
  letterId: string | undefined,
): QueueCall {
  const which: DeadLetterSelection =
    letterId === undefined ? { all: true } : { messageId: letterId };
  return { verb, about: { queue, letterId }, run: (queues) => queues[verb]({ queue, ...which }) };
}
