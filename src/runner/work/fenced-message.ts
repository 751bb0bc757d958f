/** The library's `Message` with the lease timing of self-fencing. */
import type { Delivery, Queues } from "../../api/queues.ts";
import { callOptions } from "../../client/calls/call-options.ts";
import type { ClientLogger } from "../../client/calls/client-options.ts";
import { withoutRestartWait } from "../../client/calls/holder-calls.ts";
import type { Hold } from "../../client/leases/lease-keeper.ts";
import { Message } from "../../client/queue/message.ts";
import { extendMsMax, meansMessageLost } from "../../client/queue/message-fields.ts";
import { systemClientRandom } from "../../platform/client-ports.ts";
import {
  type FencedLease,
  isStale,
  type LeaseTiming,
  leaseTiming,
  RenewalTtl,
  type RunClock,
  renewForStart,
  runTtlSecondsMin,
} from "../fencing/deadlines.ts";
import type { CommandTransaction } from "../txn/command-transaction.ts";

/** Milliseconds that the first extension may take. */
const firstExtendMsMax = 5_000;

/** Timeout of one attempt to settle a message. */
const settleMsMax = 15_000;

export interface MessageDependencies {
  readonly queues: Pick<Queues, "ack" | "nack" | "extend">;
  readonly clock: RunClock;
  readonly termGraceMs: number | undefined;
  readonly warn?: (text: string) => void;
}

export class FencedMessage implements FencedLease {
  readonly delivery: Delivery;
  readonly message: Message;
  readonly timing: LeaseTiming;
  readonly renewMsMax = extendMsMax;
  readonly isLost = meansMessageLost;
  /** The transaction in which the message was dequeued, if any. */
  readonly transaction: CommandTransaction | undefined;
  readonly #renewalTtl: RenewalTtl;

  /**
   * `sentAt` is the time just before the dequeue was sent. If that is too long ago, or the lease is
   * too short to stop a command in time, the lease is extended first.
   * @throws what extend throws
   */
  static async prepare(
    deps: MessageDependencies,
    delivery: Delivery,
    sentAt: number,
    transaction?: CommandTransaction,
  ): Promise<FencedMessage> {
    const seconds = Math.max(delivery.visibilityTimeoutSeconds, runTtlSecondsMin);
    const { queues, clock } = deps;
    const warn: ClientLogger["warn"] = (_event, fields) => deps.warn?.(String(fields?.message));
    const logger = { debug() {}, warn };
    const host = {
      lockd: { queues },
      options: { clock, random: systemClientRandom, closeTimeoutMs: settleMsMax, logger },
      // Without a timeout, a call to a hung server or disk would never end.
      transportOptions: (options: Parameters<typeof callOptions>[0]) => ({
        timeoutMs: settleMsMax,
        ...callOptions(options),
      }),
    };
    const message = new Message(host, { delivery, endpoint: "", sentAt });
    const timing = leaseTiming(seconds, deps.termGraceMs);
    const held = new FencedMessage({ delivery, message, timing, transaction }, clock);
    if (isStale(sentAt, seconds, clock) || delivery.visibilityTimeoutSeconds < seconds) {
      await held.renew(AbortSignal.timeout(firstExtendMsMax));
    }
    await renewForStart(held, clock, AbortSignal.timeout(firstExtendMsMax));
    return held;
  }

  private constructor(
    held: Pick<FencedMessage, "delivery" | "message" | "timing" | "transaction">,
    clock: RunClock,
  ) {
    this.#renewalTtl = new RenewalTtl(clock);
    this.delivery = held.delivery;
    this.message = held.message;
    this.timing = held.timing;
    this.transaction = held.transaction;
  }

  get hold(): Hold {
    return this.message.hold;
  }

  async renew(signal: AbortSignal): Promise<Hold> {
    await this.#renewalTtl.send(this.timing, (seconds) =>
      this.message.extendNow({ ...withoutRestartWait, byMs: seconds * 1000, signal }),
    );
    return this.hold;
  }

  /** Returns the message to the queue and releases the keys of its transaction. */
  async giveBack(why: { readonly failed: boolean }): Promise<void> {
    await this.message.giveBack(why);
    await this.transaction?.releaseKeys();
  }
}
