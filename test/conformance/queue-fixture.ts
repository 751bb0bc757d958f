/** Helpers for the test cases of queues. */
import { randomBytes } from "node:crypto";
import type {
  AckRequest,
  Delivery,
  DequeueRequest,
  EnqueueRequest,
  EnqueueResult,
} from "../../src/api/queues.ts";
import { until } from "../support/until.ts";
import { bytesOf, expect, type LockdFixture, refusal } from "./lockd-suite.ts";

export function freshQueue(): string {
  return `q-${randomBytes(6).toString("hex")}`;
}

/** A delivery's address for ack, nack and extend, including the state's lease. */
export function identityOf(delivery: Delivery): AckRequest & { metaEtag: string } {
  const { namespace, queue, messageId, leaseId, fencingToken, txnId, metaEtag, state } = delivery;
  return {
    namespace,
    queue,
    messageId,
    leaseId,
    fencingToken,
    txnId,
    metaEtag,
    ...(state === undefined
      ? {}
      : { stateLeaseId: state.leaseId, stateFencingToken: state.fencingToken }),
  };
}

export async function textOf(delivery: Delivery): Promise<string> {
  return (await bytesOf(delivery.payload)).toString();
}

/** A new queue for one test case, with helpers for the calls on it. */
export class QueueFixture {
  readonly queue = freshQueue();
  readonly #fixture: LockdFixture;

  constructor(fixture: LockdFixture) {
    this.#fixture = fixture;
  }

  get queues(): LockdFixture["lockd"]["queues"] {
    return this.#fixture.lockd.queues;
  }

  /** Enqueues a message; its leases are long unless a case says otherwise. */
  put(text = "", request: EnqueueRequest = {}): Promise<EnqueueResult> {
    const whole = { queue: this.queue, visibilityTimeoutSeconds: 600, ...request };
    return this.queues.enqueue(whole, Buffer.from(text));
  }

  page(request: DequeueRequest = {}): Promise<readonly Delivery[]> {
    return this.queues.dequeue({ queue: this.queue, owner: "w", waitSeconds: -1, ...request });
  }

  /** One delivery; waits for it if need be, and gives up only on one that never comes. */
  async take(request: DequeueRequest = {}): Promise<Delivery> {
    const [delivery] = await this.page({ waitSeconds: 120, ...request });
    if (delivery === undefined) throw new Error("a page was empty");
    return delivery;
  }

  async expectEmpty(): Promise<void> {
    expect(await refusal(this.page())).toBe("waiting");
  }

  async ack(delivery: Delivery): Promise<void> {
    await this.queues.ack(identityOf(delivery));
  }

  /**
   * Shortens a delivery's long lease so that it expires in a second. A lease that is short from the
   * start may expire while it is written: it then counts as a delivery, but reaches nobody.
   */
  async shorten(delivery: Delivery): Promise<void> {
    await this.queues.extend({ ...identityOf(delivery), extendBySeconds: 1 });
  }

  /** Resolves when this many consumers are waiting. */
  async consumers(count: number): Promise<void> {
    await until(async () => {
      const { waitingConsumers } = await this.queues.stats({ queue: this.queue });
      expect(waitingConsumers).toBe(count);
    });
  }
}
