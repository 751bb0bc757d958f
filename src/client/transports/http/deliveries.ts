import { LockdProtocolError } from "../../../api/errors.ts";
import { deliveredState, queueCalls } from "../../../api/operations/queues.ts";
import type { Delivery, DeliveryStream } from "../../../api/queues.ts";
import type { PairReader } from "./pair-reader.ts";
import { jsonObject, readMembers } from "./read-response.ts";

/** The fields of a delivery that are needed to return it to the queue. */
export type UnreadDelivery = Omit<Delivery, "payload">;

export type GiveBack = (unread: readonly UnreadDelivery[]) => Promise<void>;

/** The deliveries of a subscription. Closing returns prefetched, unread messages to the queue. */
export class HttpDeliveries implements DeliveryStream {
  readonly #reader: PairReader;
  readonly #giveBack: GiveBack;
  /** The next delivery, read or being read, but not yet handed to the consumer. */
  #next: Promise<Delivery | undefined> | undefined;
  #closed: Promise<void> | undefined;

  constructor(reader: PairReader, giveBack: GiveBack) {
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
    const next = this.#next;
    const unread = this.#unread();
    await this.#reader.close();
    // A pending read fails with the connection; a completed one is the first unread delivery.
    const pending = await next?.catch(() => undefined);
    await this.#giveBack(pending === undefined ? unread : [pending, ...unread]);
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
  const info = readMembers(queueCalls.dequeue.answer, message);
  if (!message.state_lease_id) return { ...info, state: undefined };
  const state = readMembers(deliveredState, message);
  return { ...info, state: { ...state, txnId: state.txnId || info.txnId } };
}
