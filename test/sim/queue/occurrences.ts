/** Checks in the store that each occurrence of a schedule has one message. */
import {
  isCancelled,
  type Message,
  messagePrefix,
  ownerOf,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { scheduleCodec, schedulePrefix } from "../../../src/engine/queues/schedule-record.ts";
import type { Cluster } from "../cluster.ts";

/** The name of a schedule that has `noOverlap`, and neither a group nor a TTL. */
export const withoutOverlap = "alone";

export class Occurrences {
  readonly #cluster: Cluster;
  /** By the time of an occurrence: its message, once that has become an ordinary one. */
  readonly #sent = new Map<unknown, string>();
  /** The jobs of `withoutOverlap`: those in the queue, and all. */
  readonly #jobs = new Set<string>();
  readonly #everSeen = new Set<string>();

  /** @param kept a schedule that is not added again after its removal, so repeats no occurrence */
  constructor(cluster: Cluster, kept: string) {
    this.#cluster = cluster;
    cluster.truth.watch((name, object) => {
      if (!name.startsWith(messagePrefix)) return;
      if (object === undefined) return void this.#jobs.delete(name);
      const { message } = decodeMessage(name, object.bytes);
      const { nextOf, attributes = {} } = message;
      if (nextOf === undefined && attributes.lockd_schedule === withoutOverlap) {
        this.#checkAlone(name, message);
      }
      if (nextOf !== undefined || attributes.lockd_schedule !== kept) return;
      const time = attributes.lockd_scheduled_at;
      if ((this.#sent.get(time) ?? name) !== name) this.#violate(`two messages for ${time}`);
      this.#sent.set(time, name);
    });
  }

  /** Each schedule has exactly one message for its next occurrence, at every moment. */
  checkStore(): void {
    const { truth } = this.#cluster;
    const named = truth
      .objects(schedulePrefix)
      .map(({ name, bytes }) => scheduleCodec.decode(name, bytes).value.messageId);
    const marked = truth
      .objects(messagePrefix)
      .filter(({ name, bytes }) => decodeMessage(name, bytes).message.nextOf !== undefined)
      .map(({ name }) => ownerOf(name).messageId);
    if (named.sort().join() === marked.sort().join()) return;
    this.#violate(`the schedules name [${named}], but [${marked}] are marked`);
  }

  /** A redriven job, which was seen before, is an operator's exception to the rule. */
  #checkAlone(name: string, message: Message): void {
    if (isCancelled(message)) return void this.#jobs.delete(name);
    if (this.#everSeen.has(name)) return;
    if (this.#jobs.size > 0) this.#violate(`${name} overlaps ${[...this.#jobs]}`);
    this.#everSeen.add(name);
    this.#jobs.add(name);
  }

  #violate(text: string): void {
    this.#cluster.violate("schedules", text);
  }
}
