/** The deliveries of a subscription, over HTTP and over the WebSocket. */
import { setTimeout } from "node:timers/promises";
import { LockdApiError, LockdProtocolError, LockdTransportError } from "../../api/errors.ts";
import { deliveredState, jsonDelivery, queueCalls } from "../../api/operations/queues.ts";
import type { Delivery, DeliveryStream, ExtendResult } from "../../api/queues.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { withinGrace } from "../../platform/pause.ts";
import type { PairReader } from "./http/pair-reader.ts";
import { jsonObject, readFields } from "./http/read-response.ts";
import type { PacketStream } from "./websocket/packet-stream.ts";

/** The fields of a delivery that are needed to return it to the queue. */
export type UnreadDelivery = Omit<Delivery, "payload">;

export type GiveBack = (unread: readonly UnreadDelivery[]) => Promise<void>;

/** For each queue that is subscribed to over HTTP: until when this client may hold a message. */
export class HeldMessages {
  readonly #clock: ClientClock;
  readonly #untilMs = new Map<string, number>();

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  delivered({
    queue,
    visibilityTimeoutSeconds,
  }: Pick<Delivery, "queue" | "visibilityTimeoutSeconds">): void {
    const untilMs = this.#clock.monotonicMs() + visibilityTimeoutSeconds * 1_000;
    this.#untilMs.set(queue, Math.max(untilMs, this.#untilMs.get(queue) ?? untilMs));
  }

  extended(queue: string, { visibilityTimeoutSeconds }: ExtendResult): void {
    if (this.#untilMs.has(queue)) this.delivered({ queue, visibilityTimeoutSeconds });
  }

  mayHold(queue: string): boolean {
    return this.#clock.monotonicMs() < (this.#untilMs.get(queue) ?? -Infinity);
  }
}

/** Most deliveries that a subscription has unsettled. */
const windowMax = 64;

/** A stream is quiet after this many pauses. One long pause could pass without any I/O. */
const quietPauses = 10;
const quietPauseMs = 5;

/** On the real clock, because it waits for the network. */
async function arrivesSoon(next: Promise<Delivery | undefined>): Promise<boolean> {
  for (let pauses = 0; pauses < quietPauses; pauses += 1) {
    const first = await Promise.race([next, setTimeout(quietPauseMs, "quiet")]);
    if (first !== "quiet") return first !== undefined;
  }
  return false;
}

/** Deliveries over HTTP. Closing returns prefetched, unread messages to the queue. */
export class HttpDeliveries implements DeliveryStream {
  readonly #reader: PairReader;
  readonly #giveBack: GiveBack;
  readonly #onDelivery: (delivery: Delivery) => void;
  /** The next delivery, read or being read, but not yet handed to the consumer. */
  #next: Promise<Delivery | undefined> | undefined;
  #closed: Promise<void> | undefined;

  constructor(reader: PairReader, giveBack: GiveBack, onDelivery: (delivery: Delivery) => void) {
    this.#onDelivery = onDelivery;
    this.#reader = reader;
    this.#giveBack = giveBack;
  }

  /** Resolves once the first delivery has arrived. */
  async awaitFirst(): Promise<void> {
    this.#next = this.#read();
    try {
      await this.#next;
    } catch (error) {
      await this.#reader.close();
      throw error;
    }
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery> {
    try {
      while (this.#closed === undefined) {
        this.#next ??= this.#read();
        const delivery = await this.#next;
        // If the stream was closed meanwhile, `close` returns this delivery to the queue.
        if (delivery === undefined || this.#closed !== undefined) return;
        this.#next = undefined;
        this.#onDelivery(delivery);
        yield delivery;
      }
    } catch (error) {
      // Connection errors after our own close are expected.
      if (this.#closed === undefined) throw error;
    } finally {
      await this.close();
    }
  }

  async #read(): Promise<Delivery | undefined> {
    const pair = await this.#reader.next();
    return pair && { ...deliveryInfoOf(pair.meta), payload: pair.payload };
  }

  async #close(): Promise<void> {
    const read: UnreadDelivery[] = [];
    let next = (this.#next ?? this.#read()).catch(() => undefined);
    // The cut would lose what is on its way, and the server cannot know that nobody saw it.
    while (read.length < windowMax && (await arrivesSoon(next))) {
      read.push((await next) as Delivery);
      next = this.#read().catch(() => undefined);
    }
    const unread = this.#unread();
    await this.#reader.close();
    // A pending read fails with the connection, unless it has completed meanwhile.
    const pending = await next;
    await this.#giveBack([...read, ...(pending === undefined ? [] : [pending]), ...unread]);
  }

  #unread(): UnreadDelivery[] {
    try {
      return this.#reader.unreadMetadata().map(deliveryInfoOf);
    } catch {
      // Malformed data: those leases are left to expire.
      return [];
    }
  }
}

/** Parses the metadata part of a delivery, which precedes its payload. */
export function deliveryInfoOf(meta: Uint8Array): UnreadDelivery {
  const { message } = jsonObject(meta) as { readonly message?: Readonly<Record<string, unknown>> };
  if (message === undefined) {
    throw new LockdProtocolError("protocol", "a delivery's metadata have no message");
  }
  const info = readFields(queueCalls.dequeue.response, message);
  if (!message.state_lease_id) return { ...info, state: undefined };
  const state = readFields(deliveredState, message);
  return { ...info, state: { ...state, txnId: state.txnId || info.txnId } };
}

/** How long closing waits for deliveries that the server sent before it got the cancellation. */
const lastDeliveriesMsMax = 1_000;

interface DeliveriesDependencies {
  readonly clock: ClientClock;
  readonly giveBack: GiveBack;
  /** Opens the same subscription over HTTP. */
  readonly overHttp: (closed: AbortSignal) => Promise<DeliveryStream>;
}

/**
 * The deliveries of a subscription over the WebSocket. From the first message that is too large for
 * a packet, they come over HTTP. Closing returns the unread ones to the queue.
 */
export class WebSocketDeliveries implements DeliveryStream {
  readonly #packets: PacketStream;
  readonly #dependencies: DeliveriesDependencies;
  readonly #closing = new AbortController();
  #overHttp: Promise<DeliveryStream> | undefined;
  #closed: Promise<void> | undefined;

  constructor(packets: PacketStream, dependencies: DeliveriesDependencies) {
    this.#packets = packets;
    this.#dependencies = dependencies;
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery> {
    try {
      for await (const item of this.#packets) yield deliveryIn(item);
    } catch (error) {
      const code = serverErrorCodeOf(error);
      // After any other failure of the server, the stream just ends, as it does over HTTP.
      if (code === "use_http") yield* this.#rest();
      else if (code === undefined && this.#closed === undefined) throw error;
    } finally {
      await this.close();
    }
  }

  async *#rest(): AsyncGenerator<Delivery> {
    if (this.#closed !== undefined) return;
    try {
      this.#overHttp = this.#dependencies.overHttp(this.#closing.signal);
      yield* await this.#overHttp;
    } catch (error) {
      // An empty queue or a drain would have ended the first subscription without an error.
      if (this.#closed === undefined && !(error instanceof LockdApiError)) throw error;
    }
  }

  async #close(): Promise<void> {
    const { clock, giveBack } = this.#dependencies;
    this.#packets.close();
    // An open stream must give back its own unread messages before the signal cuts it.
    const overHttp = this.#overHttp?.then((stream) => stream.close()).catch(() => {});
    await withinGrace(clock, this.#packets.ended, AbortSignal.abort(), lastDeliveriesMsMax);
    this.#closing.abort();
    await Promise.all([overHttp, giveBack(this.#packets.unread().map(deliveryIn))]);
  }
}

/** Adds `state: undefined`, which a packet omits for a message without a state. */
export function withStateField(delivery: Delivery): Delivery {
  return "state" in delivery ? delivery : Object.assign(delivery, { state: undefined });
}

export function deliveryIn(item: Readonly<Record<string, unknown>>): Delivery {
  return withStateField(readFields(jsonDelivery, item));
}

/** The code of the error with which the server has ended a stream. */
export function serverErrorCodeOf(error: unknown): unknown {
  if (!(error instanceof LockdTransportError)) return undefined;
  return (error.cause as { readonly error?: unknown } | undefined)?.error;
}
