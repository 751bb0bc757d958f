/** Checks in the store that each occurrence of a schedule has one message. */
import { messagePrefix, ownerOf } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { scheduleCodec, schedulePrefix } from "../../../src/engine/queues/schedules.ts";
import type { Cluster } from "../cluster.ts";

export class Occurrences {
  readonly #cluster: Cluster;
  /** By the time of an occurrence: its message, once that has become an ordinary one. */
  readonly #sent = new Map<unknown, string>();

  /** @param kept a schedule that is not added again after its removal, so repeats no occurrence */
  constructor(cluster: Cluster, kept: string) {
    this.#cluster = cluster;
    cluster.truth.watch((name, object) => {
      if (object === undefined || !name.startsWith(messagePrefix)) return;
      const { nextOf, attributes = {} } = decodeMessage(name, object.bytes).message;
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

  #violate(text: string): void {
    this.#cluster.violate("schedules", text);
  }
}
