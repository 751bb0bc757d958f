/** The handler of each WebSocket call: the operation table's `run`, or a hand-written one. */

import { setImmediate } from "node:timers/promises";
import type { LockdCall } from "../../api/call.ts";
import { failure } from "../../api/errors.ts";
import type { BodyOut, BodyOutStream, ServedLockd } from "../../api/lockd.ts";
import type { HaStatus } from "../../api/observation.ts";
import { attachmentCalls } from "../../api/operations/attachments.ts";
import { keyCalls } from "../../api/operations/keys.ts";
import { observationCalls } from "../../api/operations/observation.ts";
import type { AnyPlainOperation, Operation } from "../../api/operations/operation.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, DequeueRequest, ServedQueues } from "../../api/queues.ts";
import { type PacketForm, packetFormOf, webSocketCalls } from "../../api/websocket/packet-forms.ts";
import { packetBodyBytesMax } from "../../api/websocket/protocol.ts";
import { refuseExactNamespace } from "../endpoints/keys.ts";
import { ClientGone } from "../http/exchange.ts";

/** What a route may use of its call. */
export interface RoutedCall extends LockdCall {
  readonly signal: AbortSignal;
  /** False for a client that folds the keys of its transactions. */
  readonly keepsCase: boolean;
  haStatus(): HaStatus | undefined;
}

/** Resolves with the result, or with the items of a stream. */
type Run<Request> = (lockd: ServedLockd, request: Request, call: RoutedCall) => Promise<unknown>;

export interface WebSocketRoute {
  readonly form: PacketForm;
  readonly run: Run<never>;
}

/** Pairs an operation with its handler. The request has `body` if the call sends one. */
function handler<Request, Result>(
  operation: Operation<Request, Result>,
  run: Run<Request & { readonly body: Uint8Array }>,
): [object, Run<never>] {
  return [operation, run];
}

const handWritten = new Map([
  handler(keyCalls.acquire, async (lockd, request, call) => {
    if (request.txnLocal !== undefined && !call.keepsCase) {
      await refuseExactNamespace(lockd, request);
    }
    const grant = await lockd.acquire(request, call);
    const { state } = grant;
    // The client reads a long state with a call of its own.
    const isLong = state !== undefined && !(state.body instanceof Uint8Array);
    return isLong ? { ...grant, state: undefined } : grant;
  }),
  handler(keyCalls.get, async (lockd, request, call) => {
    const state = await lockd.get(request, call);
    return { ...state, body: await shortBody(state.body, state.size) };
  }),
  handler(keyCalls.update, (lockd, request, call) => lockd.update(request, request.body, call)),
  handler(keyCalls.mutate, (lockd, request, call) =>
    lockd.mutate({ ...request, mutations: request.mutations ?? [] }, call),
  ),
  handler(attachmentCalls.attach, ({ attachments }, request, call) =>
    attachments.attach(request, request.body, call),
  ),
  handler(attachmentCalls.retrieve, async ({ attachments }, request, call) => {
    const { attachment, body } = await attachments.retrieve(request, call);
    return { attachment, body: await shortBody(body, attachment.size) };
  }),
  handler(queueCalls.enqueue, ({ queues }, request, call) =>
    queues.enqueue(request, request.body, call),
  ),
  handler(queueCalls.dequeue, ({ queues }, request, call) => dequeue(queues, request, call)),
  handler(queueCalls.dequeueWithState, ({ queues }, request, call) =>
    dequeue(queues, { ...request, withState: true }, call),
  ),
  handler(queueCalls.subscribe, ({ queues }, request, call) => subscribe(queues, request, call)),
  handler(queueCalls.subscribeWithState, ({ queues }, request, call) =>
    subscribe(queues, { ...request, withState: true }, call),
  ),
  handler(queueCalls.nack, async ({ queues }, request, call) => {
    // The subscription that the client has just closed must not lease the message again.
    await setImmediate();
    return await queues.nack(request, call);
  }),
  handler(queueCalls.watch, ({ queues }, request, call) => queues.watch(request, call)),
  handler(observationCalls.overview, async ({ observation }, request, call) => ({
    ...(await observation.overview(request, call)),
    mode: "server",
    ha: call.haStatus(),
  })),
  handler(observationCalls.changes, ({ observation }, request, call) =>
    observation.changes(request, call),
  ),
]);

/** The routes by the names that calls have in packets. */
export const webSocketRoutes: ReadonlyMap<string, WebSocketRoute> = new Map(
  [...webSocketCalls].map((operation) => {
    const form = packetFormOf(operation);
    const run = handWritten.get(operation) ?? (operation as Partial<AnyPlainOperation>).run;
    if (!form || !run) throw new RangeError(`the WebSocket call ${operation.name} has no handler`);
    return [form.name, { form, run }];
  }),
);

/** Reads the body of a read-only call into memory. @throws use_http if too long for a packet */
async function shortBody(body: BodyOut, size: number): Promise<Uint8Array> {
  try {
    if (size > packetBodyBytesMax) throw failure("use_http", `the body has ${size} bytes`);
    return body instanceof Uint8Array ? body : Buffer.concat(await Array.fromAsync(body));
  } finally {
    if (!(body instanceof Uint8Array)) await body.close();
  }
}

// The engine leases no message that is too large for a packet. A message that was leased for a
// client that has left is given back here; once it is sent, only the client can give it back.

async function dequeue(
  queues: ServedQueues,
  request: DequeueRequest,
  call: RoutedCall,
): Promise<{ readonly deliveries: readonly Delivery[] }> {
  return {
    deliveries: await loadPayloads(queues, await queues.dequeue(checkFlags(request), call), call),
  };
}

async function subscribe(
  queues: ServedQueues,
  request: DequeueRequest,
  call: RoutedCall,
): Promise<DeliveryStream> {
  const stream = await queues.subscribe(checkFlags(request), call);
  return {
    async *[Symbol.asyncIterator]() {
      for await (const delivery of stream) {
        if (delivery.payload instanceof Uint8Array && !call.signal.aborted) yield delivery;
        else yield* await loadPayloads(queues, [delivery], call);
      }
    },
    close: () => stream.close(),
  };
}

/**
 * Packets allow text for fields that are headers in HTTP, but the engine would read it as false.
 */
function checkFlags(request: DequeueRequest): DequeueRequest {
  if (typeof request.txnBound !== "string" && typeof request.txnLocal !== "string") return request;
  throw failure("invalid_body", "txn_bound and txn_local must be true or false");
}

/** The deliveries with their payloads in memory. @throws ClientGone, or a payload's read error */
async function loadPayloads(
  queues: ServedQueues,
  page: readonly Delivery[],
  call: RoutedCall,
): Promise<readonly Delivery[]> {
  const read: Delivery[] = [];
  try {
    for (const delivery of page) {
      const { payload } = delivery;
      read.push(payload instanceof Uint8Array ? delivery : await withBytes(delivery, payload));
    }
    if (call.signal.aborted) throw new ClientGone();
    return read;
  } catch (error) {
    // An unreadable message stays leased, or it would be redelivered at once and use up its
    // attempts.
    const unsent = page.filter((_delivery, at) => at !== read.length);
    await Promise.allSettled(unsent.map((delivery) => queues.giveBack(delivery)));
    throw error;
  }
}

async function withBytes(delivery: Delivery, stream: BodyOutStream): Promise<Delivery> {
  try {
    const payload = Buffer.concat(await Array.fromAsync(stream));
    if (payload.length === delivery.payloadBytes) return { ...delivery, payload };
    throw new Error("a payload is not as long as its record says");
  } finally {
    await stream.close();
  }
}
