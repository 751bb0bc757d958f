import { chunksOf, isReplayable } from "../../../api/bodies.ts";
import { LockdApiError, LockdError, LockdProtocolError } from "../../../api/errors.ts";
import { splitExact } from "../../../api/exact-seconds.ts";
import { printJson } from "../../../api/json-text.ts";
import type { BodyIn } from "../../../api/lockd.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { carried } from "../../../api/operations/operation.ts";
import { queueCalls } from "../../../api/operations/queues.ts";
import type {
  Delivery,
  DeliveryStream,
  DequeueRequest,
  EnqueueRequest,
  EnqueueResult,
  Queues,
  QueueWatchEvent,
} from "../../../api/queues.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { mintRepeatKey, repeatMsMax, withRepeatKey } from "../../retry/repeats.ts";
import type { FrameStream } from "../websocket/frame-stream.ts";
import {
  deliveryIn,
  serversReason,
  WebSocketDeliveries,
  withStateMember,
} from "../websocket/websocket-deliveries.ts";
import { deliveryFacts, HttpDeliveries, type UnreadDelivery } from "./deliveries.ts";
import { EventDecoder } from "./event-decoder.ts";
import type { HttpAnswer } from "./exchange.ts";
import type { HttpTransport } from "./http-transport.ts";
import type { Wait } from "./long-polls.ts";
import { type Envelope, OutgoingBody } from "./outgoing-body.ts";
import { allPairs, collectedPayloadBytesMax, onlyPair, PairReader } from "./pair-reader.ts";
import { type Json, jsonObject, readAnswer, readMembers, smallBody } from "./read-response.ts";
import type { CallProgress } from "./retry.ts";

/** Milliseconds for giving back deliveries that were prefetched and not read. */
const giveBackMsMax = 5_000;

export type HttpQueues = Queues & StreamedCalls;

export function httpQueues(carrier: HttpTransport): HttpQueues {
  const plain = carried(queueCalls, (operation, request, call) => {
    // Commands know nothing of a lease but its id, so the server must recognize a repetition.
    const isKeyed = operation.changes && carrier.options.insistence !== undefined;
    const details = isKeyed ? { headers: ["x-idempotency-key", mintRepeatKey()] } : {};
    return carrier.call(operation, request, call, details);
  });
  return Object.assign(new StreamedCalls(carrier, plain), plain);
}

/** The calls that send or receive payloads or events. */
class StreamedCalls {
  readonly #carrier: HttpTransport;
  readonly #plain: Pick<Queues, "nack" | "list">;
  /** Whether the servers support dedupe keys; undefined until a response shows it. */
  #dedupes: boolean | undefined;

  constructor(carrier: HttpTransport, plain: Pick<Queues, "nack" | "list">) {
    this.#carrier = carrier;
    this.#plain = plain;
  }

  /** Retried after a lost response only with a dedupe key, and only if the server supports it. */
  async enqueue(
    given: EnqueueRequest,
    payload: BodyIn,
    call: TransportCall = {},
  ): Promise<EnqueueResult> {
    const progress = this.#carrier.begin(call);
    const { clock, endpoints, insistence, isStoresOwn, failureRetries } = this.#carrier.options;
    const mayFailOver = endpoints.length > 1 && isReplayable(payload);
    const insists = insistence !== undefined && !isStoresOwn && failureRetries !== 0;
    const { repeatKey = mayFailOver || insists ? mintRepeatKey() : undefined } = call;
    const request = withRepeatKey(given, this.#dedupes === false ? undefined : repeatKey);
    if (insists && request !== given) progress.repeatsEndMs = clock.monotonicMs() + repeatMsMax;
    const { enqueue } = queueCalls;
    // A repetition that finds its own first attempt is no duplicate to the caller.
    const own = (result: EnqueueResult): EnqueueResult =>
      result.duplicate && request !== given ? { ...result, duplicate: false } : result;
    const read = (answer: HttpAnswer): EnqueueResult => {
      // Servers that support dedupe keys always send `duplicate`; old ones never do.
      if (request.dedupeKey !== undefined) {
        this.#dedupes = "duplicate" in jsonObject(smallBody(answer));
      }
      return own(staged(request, readAnswer(enqueue.answer, answer)));
    };
    const framed = (result: EnqueueResult): EnqueueResult => {
      this.#dedupes = true;
      return own(result);
    };
    const envelope = () => enqueueForm(request);
    const body = new OutgoingBody(payload);
    const send = (repeatable: boolean): Promise<EnqueueResult> => {
      const details = {
        body,
        envelope,
        repeatable,
        persistent: repeatable,
        progress,
        read,
        framed,
      };
      return this.#carrier.send(enqueue, request, details);
    };
    const mayRepeat = enqueue.repeatable?.(request) === true;
    if (mayRepeat && body.replayable && this.#dedupes === true) return await send(true);
    try {
      return await send(false);
    } catch (error) {
      const lost = progress.outcomeUnknown || (error instanceof LockdError && error.outcomeUnknown);
      // A short stream has been kept.
      const isAtHand = body.replayable || body.whole !== undefined;
      if (!lost || !mayRepeat || !isAtHand || !(await this.#findDedupes())) throw error;
      if (clock.monotonicMs() >= (progress.repeatsEndMs ?? Infinity)) throw error;
    }
    return await send(true);
  }

  readonly dequeue: Queues["dequeue"] = async (request, call) => {
    const { dequeue, dequeueWithState } = queueCalls;
    const operation = request.withState === true ? dequeueWithState : dequeue;
    // Closing the client aborts a waiting call; one that does not wait may finish.
    const closing = dequeue.waits?.(request) === true ? this.#carrier.closing : undefined;
    const progress = this.#carrier.begin(call, closing);
    const taken = await this.#awaitMessages(request, { progress }, (asked, waits) =>
      this.#carrier.send<Taking, PairReader | Delivery[]>(operation, asked, {
        ...pairsAnswer,
        progress,
        waits,
        framed: (page: { readonly deliveries: Delivery[] }) => page.deliveries.map(withStateMember),
        // A nack would roll back the caller's transaction.
        unwanted: (page) => request.txnId || this.#deferUnwanted(page.deliveries),
      }),
    );
    if (!(taken instanceof PairReader)) return taken;
    const isSingle = (request.pageSize ?? 1) <= 1 || request.withState === true;
    const pairs = isSingle ? [await onlyPair(taken)] : await allPairs(taken);
    return pairs.flatMap((pair) =>
      pair === undefined ? [] : [{ ...deliveryFacts(pair.meta), payload: pair.payload }],
    );
  };

  #awaitMessages<T>(
    request: DequeueRequest,
    wait: Pick<Wait, "progress" | "isSequel">,
    attempt: (request: DequeueRequest, waits: boolean) => Promise<T>,
  ): Promise<T> {
    const waitsFor = request.txnId ? "transaction" : "messages";
    const terms = { ...wait, seconds: request.waitSeconds, waitsFor } as const;
    return this.#carrier.longPolls.wait(terms, (seconds) => {
      if (seconds === request.waitSeconds) return attempt(request, (seconds ?? 0) >= 0);
      const waitSeconds = request.exact ? (seconds ?? 0) : Math.ceil(seconds ?? 0);
      return attempt({ ...request, waitSeconds }, waitSeconds >= 0);
    });
  }

  readonly subscribe: Queues["subscribe"] = async (request, call) => {
    const progress = this.#carrier.begin(call, this.#carrier.closing);
    const open = (asked: DequeueRequest, wait: Pick<Wait, "progress" | "isSequel">) =>
      this.#awaitMessages(asked, wait, (one) => this.#subscribe(one, wait.progress, false));
    const first = await open(request, { progress });
    if (request.txnId || (request.waitSeconds ?? 0) < 0) return first;
    return this.#carrier.longPolls.unbroken(first, progress, (next) =>
      open({ ...request, waitSeconds: 0 }, { progress: next, isSequel: true }),
    );
  };

  async #subscribe(
    request: DequeueRequest,
    progress: CallProgress,
    onlyByHttp: boolean,
  ): Promise<DeliveryStream> {
    const { subscribe, subscribeWithState } = queueCalls;
    const operation = request.withState === true ? subscribeWithState : subscribe;
    const giveBack = (unread: readonly UnreadDelivery[]) => this.#deferAll(unread);
    const overHttp = (closed: AbortSignal): Promise<DeliveryStream> => {
      // Only the first message of a subscription is awaited for a limited time.
      const waitSeconds = Math.min(request.waitSeconds ?? 0, 0);
      const signal = AbortSignal.any([closed, progress.signal ?? closed]);
      const next = { ...progress, signal };
      return this.#awaitMessages({ ...request, waitSeconds }, { progress: next }, (asked) =>
        this.#subscribe(asked, next, true),
      );
    };
    const { clock } = this.#carrier.options;
    const deliveries = await this.#carrier.send<Taking, DeliveryStream>(operation, request, {
      ...streamedAnswer,
      progress,
      onlyByHttp,
      waits: (request.waitSeconds ?? 0) >= 0,
      unwanted: (delivery) => request.txnId || this.#deferUnwanted([delivery]),
      // So nothing is leased for a consumer that has not got to the messages before.
      window: Math.max(1, request.pageSize ?? 1),
      read: (answer) => new HttpDeliveries(new PairReader(answer), giveBack),
      framed: (frames: FrameStream) =>
        new WebSocketDeliveries(frames, { clock, giveBack, overHttp }),
    });
    if (deliveries instanceof HttpDeliveries) await deliveries.awaitFirst();
    return deliveries;
  }

  /** Ends when the server ends it. */
  readonly watch: Queues["watch"] = async (request, call) => {
    const { longPolls, closing } = this.#carrier;
    const seen = { state: "" };
    const open = (progress: CallProgress, waits: boolean) =>
      this.#carrier.send(queueCalls.watch, request, {
        ...streamedAnswer,
        headers: ["accept", "text/event-stream"],
        progress,
        waits,
        read: (answer) => watchEvents(eventsIn(answer), seen),
        framed: (frames: FrameStream) => watchEvents(frames, seen),
      });
    const first = this.#carrier.begin(call, closing);
    return longPolls.unbroken(await open(first, false), first, (progress) => {
      const wait = { progress, seconds: 0, waitsFor: "messages", isSequel: true } as const;
      return longPolls.wait(wait, () => open(progress, true));
    });
  };

  readonly deadLetter: Queues["deadLetter"] = async (request, call) => {
    const { deadLetter } = queueCalls;
    const pair = await onlyPair(await this.#carrier.call(deadLetter, request, call, pairsAnswer));
    const { letter } = (pair === undefined ? {} : jsonObject(pair.meta)) as { letter?: object };
    if (pair === undefined || letter === undefined) {
      throw new LockdProtocolError("protocol", "the answer holds no dead letter");
    }
    return { letter: readMembers(deadLetter.answer, { ...letter }), payload: pair.payload };
  };

  /** Messages that were on their way when their call was given up. */
  #deferUnwanted(items: unknown): void {
    const defer = async () => await this.#deferAll((items as Json[]).map(deliveryIn));
    defer().catch(() => {});
  }

  /** Best effort: a message that cannot be returned is redelivered when its lease expires. */
  async #deferAll(unread: readonly UnreadDelivery[]): Promise<void> {
    const deferring = unread.map(async (delivery) => {
      const { state, correlationId } = delivery;
      const stateLease = { stateLeaseId: state?.leaseId, stateFencingToken: state?.fencingToken };
      await this.#plain.nack(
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
      await this.#plain.list({ limit: 1 });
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

/** For calls whose response is pairs of metadata and payload. */
const pairsAnswer = { ...streamedAnswer, read: (answer: HttpAnswer) => new PairReader(answer) };

type Taking = Omit<DequeueRequest, "withState">;

/** Each connection begins with the current state; `seen` has the last one of those before it. */
async function* watchEvents(
  events: AsyncIterable<Json>,
  seen: { state: string },
): AsyncGenerator<QueueWatchEvent> {
  let before: string | undefined = seen.state;
  try {
    for await (const json of events) {
      const event = readMembers(queueCalls.watch.answer, json);
      seen.state = `${event.available} ${event.headMessageId}`;
      if (seen.state !== before) yield event;
      before = undefined;
    }
  } catch (error) {
    // After a failure of the server a watch just ends, on the wire as over HTTP.
    if (serversReason(error) === undefined) throw error;
  }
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

/** The multipart form around the payload of an enqueue; the request is its first part. */
function enqueueForm(request: EnqueueRequest): Envelope {
  const { randomBytes } = process.getBuiltinModule("node:crypto");
  const boundary = randomBytes(boundaryRandomBytes).toString("hex");
  const fields = queueCalls.enqueue.request;
  const meta = printJson(writeFields(fields, splitExact(fields, request).whole));
  // Informational only: the server uses the type in the meta part. It must not contain CR or LF.
  const { payloadContentType: given = "" } = request;
  const partType = /^[\x20-\x7e]+$/.test(given) ? given : "application/octet-stream";
  const head = Buffer.from(
    `--${boundary}\r\nContent-Disposition: form-data; name="meta"\r\n` +
      `Content-Type: application/json\r\n\r\n${meta}\r\n--${boundary}\r\n` +
      `Content-Disposition: form-data; name="payload"\r\nContent-Type: ${partType}\r\n\r\n`,
  );
  const tail = Buffer.from(`\r\n--${boundary}--\r\n`, "latin1");
  return { contentType: `multipart/related; boundary=${boundary}`, head, tail };
}
