import { randomBytes } from "node:crypto";
import { chunksOf, isReplayable, type ReplayableBody } from "../api/bodies.ts";
import type { CarrierCall } from "../api/carrier-call.ts";
import { LockdApiError, LockdError, LockdProtocolError } from "../api/errors.ts";
import { printJson } from "../api/json-text.ts";
import type { BodyIn } from "../api/lockd.ts";
import { writeMembers } from "../api/operations/fields.ts";
import type { Operation } from "../api/operations/operation.ts";
import { CarriedQueues, queueCalls } from "../api/operations/queues.ts";
import type { EnqueueRequest, EnqueueResult, Queues, QueueWatchEvent } from "../api/queues.ts";
import { deliveryFacts, HttpDeliveries, type UnreadDelivery } from "./deliveries.ts";
import { EventDecoder } from "./event-decoder.ts";
import type { HttpAnswer } from "./exchange.ts";
import type { HttpCarrier } from "./http-carrier.ts";
import { OutgoingBody } from "./outgoing-body.ts";
import { allPairs, collectedPayloadBytesMax, onlyPair, PairReader } from "./pair-reader.ts";
import { jsonObject, readAnswer, readMembers, smallBody } from "./read-answer.ts";
import { type CallProgress, mintRepeatKey, withRepeatKey } from "./retry.ts";

/** Milliseconds for giving back deliveries that were prefetched and not read. */
const giveBackMsMax = 5_000;

export class HttpQueues extends CarriedQueues implements Queues {
  readonly #carrier: HttpCarrier;
  /** Whether the servers support dedupe keys; undefined until a response shows it. */
  #dedupes: boolean | undefined;

  constructor(carrier: HttpCarrier) {
    super(carrier.carry);
    this.#carrier = carrier;
  }

  /** Retried after a lost response only with a dedupe key, and only if the server supports it. */
  async enqueue(
    given: EnqueueRequest,
    payload: BodyIn,
    call: CarrierCall = {},
  ): Promise<EnqueueResult> {
    const progress = this.#carrier.begin(call);
    const mayFailOver = this.#carrier.options.endpoints.length > 1 && isReplayable(payload);
    const { repeatKey = mayFailOver ? mintRepeatKey() : undefined } = call;
    const request = withRepeatKey(given, this.#dedupes === false ? undefined : repeatKey);
    const { enqueue } = queueCalls;
    const read = (answer: HttpAnswer): EnqueueResult => {
      // Servers that support dedupe keys always send `duplicate`; old ones never do.
      if (request.dedupeKey !== undefined) {
        this.#dedupes = "duplicate" in jsonObject(smallBody(answer));
      }
      return staged(request, readAnswer(enqueue.answer, answer));
    };
    const send = (repeatable: boolean): Promise<EnqueueResult> => {
      const form = enqueueForm(request, payload);
      // The request itself is a part of the form.
      const details = { ...form, repeatable, persistent: repeatable, progress, read };
      return this.#carrier.send(enqueue, {}, details);
    };
    const mayRepeat = enqueue.repeatable?.(request) === true && isReplayable(payload);
    if (mayRepeat && this.#dedupes === true) return await send(true);
    try {
      return await send(false);
    } catch (error) {
      const lost = error instanceof LockdError && error.outcomeUnknown;
      if (!lost || !mayRepeat || !(await this.#findDedupes())) throw error;
    }
    return await send(true);
  }

  readonly dequeue: Queues["dequeue"] = async (request, call) => {
    const { dequeue, dequeueWithState } = queueCalls;
    const operation = request.withState === true ? dequeueWithState : dequeue;
    // Closing the client aborts a waiting call; one that does not wait may finish.
    const closing = dequeue.waits?.(request) === true ? this.#carrier.closing : undefined;
    const reader = await this.#pairs(operation, request, this.#carrier.begin(call, closing));
    const isSingle = (request.pageSize ?? 1) <= 1 || request.withState === true;
    const pairs = isSingle ? [await onlyPair(reader)] : await allPairs(reader);
    return pairs.flatMap((pair) =>
      pair === undefined ? [] : [{ ...deliveryFacts(pair.meta), payload: pair.payload }],
    );
  };

  readonly subscribe: Queues["subscribe"] = async (request, call) => {
    const progress = this.#carrier.begin(call, this.#carrier.closing);
    const { subscribe, subscribeWithState } = queueCalls;
    const operation = request.withState === true ? subscribeWithState : subscribe;
    const reader = await this.#pairs(operation, request, progress);
    const deliveries = new HttpDeliveries(reader, (unread) => this.#deferAll(unread));
    await deliveries.awaitFirst();
    return deliveries;
  };

  /** Events of one connection; ends when the server ends it. */
  readonly watch: Queues["watch"] = async (request, call) =>
    await this.#carrier.send(queueCalls.watch, request, {
      ...streamedAnswer,
      headers: ["accept", "text/event-stream"],
      progress: this.#carrier.begin(call, this.#carrier.closing),
      read: (answer) => watchEvents(eventsIn(answer)),
      framed: watchEvents,
    });

  readonly deadLetter: Queues["deadLetter"] = async (request, call) => {
    const { deadLetter } = queueCalls;
    const pair = await onlyPair(await this.#pairs(deadLetter, request, this.#carrier.begin(call)));
    const { letter } = (pair === undefined ? {} : jsonObject(pair.meta)) as { letter?: object };
    if (pair === undefined || letter === undefined) {
      throw new LockdProtocolError("protocol", "the answer holds no dead letter");
    }
    return { letter: readMembers(deadLetter.answer, { ...letter }), payload: pair.payload };
  };

  /** Makes a call whose answer is pairs of metadata and payload. */
  async #pairs<Request>(
    operation: Operation<Request, never> | Operation<Request, unknown>,
    request: Request,
    progress: CallProgress,
  ): Promise<PairReader> {
    const read = (answer: HttpAnswer) => new PairReader(answer);
    return await this.#carrier.send(operation, request, { ...streamedAnswer, progress, read });
  }

  /** Best effort: a message that cannot be returned is redelivered when its lease expires. */
  async #deferAll(unread: readonly UnreadDelivery[]): Promise<void> {
    const deferring = unread.map(async (delivery) => {
      const { state, correlationId } = delivery;
      const stateLease = { stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
      await this.nack(
        { ...delivery, ...stateLease, intent: "defer" },
        { timeoutMs: giveBackMsMax, correlationId: correlationId || undefined },
      );
    });
    await Promise.allSettled(deferring);
  }

  /** Probes for dedupe support: servers that can list queues also support dedupe keys. */
  async #findDedupes(): Promise<boolean> {
    if (this.#dedupes !== undefined) return this.#dedupes;
    try {
      await this.list({ limit: 1 });
      this.#dedupes = true;
    } catch (error) {
      if (!(error instanceof LockdApiError) || error.status !== 404) return false;
      this.#dedupes = false;
    }
    return this.#dedupes;
  }
}

/** Options for calls whose response is streamed. */
const streamedAnswer = { collectBytesMax: collectedPayloadBytesMax, mayStream: true };

type Json = Readonly<Record<string, unknown>>;

async function* watchEvents(events: AsyncIterable<Json>): AsyncGenerator<QueueWatchEvent> {
  for await (const event of events) yield readMembers(queueCalls.watch.answer, event);
}

async function* eventsIn({ body }: HttpAnswer): AsyncGenerator<Json> {
  const decoder = new EventDecoder();
  for await (const chunk of chunksOf(body)) {
    for (const { name, data } of decoder.push(chunk)) {
      if (name === "queue_watch") yield jsonObject(Buffer.from(data));
    }
  }
}

/** Fails if an old server ignored the transaction id and enqueued the message at once. */
function staged({ txnId }: EnqueueRequest, result: EnqueueResult): EnqueueResult {
  if ((txnId ?? "") === "" || result.txnId !== undefined) return result;
  const { namespace, queue, messageId } = result;
  throw new LockdProtocolError(
    "protocol",
    `this server cannot enqueue in a transaction: ${messageId} is already in ${namespace}/${queue}`,
  );
}

/** Enough random bytes that no payload contains the boundary by chance. */
const boundaryRandomBytes = 20;

/** The multipart body of an enqueue: one buffer if the payload is one, otherwise a stream. */
function enqueueForm(request: EnqueueRequest, payload: BodyIn) {
  const boundary = randomBytes(boundaryRandomBytes).toString("hex");
  const meta = printJson(writeMembers(queueCalls.enqueue.request, request));
  // Informational only: the server uses the type in the meta part. It must not contain CR or LF.
  const { payloadContentType: given = "" } = request;
  const partType = /^[\x20-\x7e]+$/.test(given) ? given : "application/octet-stream";
  const head = Buffer.from(
    `--${boundary}\r\nContent-Disposition: form-data; name="meta"\r\n` +
      `Content-Type: application/json\r\n\r\n${meta}\r\n--${boundary}\r\n` +
      `Content-Disposition: form-data; name="payload"\r\nContent-Type: ${partType}\r\n\r\n`,
  );
  const tail = Buffer.from(`\r\n--${boundary}--\r\n`, "latin1");
  const contentType = `multipart/related; boundary=${boundary}`;
  if (payload instanceof Uint8Array) {
    return { contentType, body: new OutgoingBody(Buffer.concat([head, payload, tail])) };
  }
  const form = {
    async *[Symbol.asyncIterator]() {
      yield head;
      yield* payload;
      yield tail;
    },
  };
  if (!isReplayable(payload)) return { contentType, body: new OutgoingBody(form) };
  const size = payload.size === undefined ? undefined : head.length + payload.size + tail.length;
  const again: ReplayableBody = { ...form, replayable: true, size };
  return { contentType, body: new OutgoingBody(again) };
}
