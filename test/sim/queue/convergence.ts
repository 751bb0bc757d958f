/**
 * Checks after the faults have stopped: consumers at every node get all remaining messages, every
 * dead letter is redriven and delivered once more, and nothing is left over.
 */

import type { DeadLetterChange } from "../../../src/api/queues.ts";
import { recordPrefix } from "../../../src/engine/keys/key-record.ts";
import {
  deadLetterPrefix,
  messagePrefix,
  ownerOf,
  stateOwnerOf,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import type { NamedObject } from "../../../src/ports/store.ts";
import type { Cluster } from "../cluster.ts";
import { leftoversIn } from "../leftovers.ts";
import type { SimNode } from "../node.ts";
import { dequeueCall, enqueueCall, redrivePageCall, settleCall } from "./calls.ts";
import type { FinalState } from "./checks.ts";
import { configureCall } from "./controller.ts";
import { type SeenDelivery, seen } from "./delivery.ts";
import type { QueueLedger } from "./ledger.ts";
import type { QueueCall } from "./queue-network.ts";

const drainMsMax = 10 * 60_000;
/** Milliseconds within which a waiting consumer gets a message enqueued at the same server. */
const servedMsMax = 500;
/** On a shared log, each call first lists the frames, which alone can take that long. */
const servedOnLogMsMax = 3_000;
/** Two such pauses exceed the age at which orphaned payloads and states are deleted. */
const sweepPauseMs = 13 * 3_600_000;

export class Convergence {
  readonly #cluster: Cluster;
  readonly #queues: readonly string[];

  constructor(cluster: Cluster, queues: readonly string[]) {
    this.#cluster = cluster;
    this.#queues = queues;
  }

  async resumeAll(): Promise<void> {
    const { nodes, network } = this.#cluster;
    for (const queue of this.#queues) {
      const call = configureCall({ queue, paused: false, rate: "none" });
      if (nodes[0]) await this.#cluster.settled(network.call(nodes[0], call, 60_000));
    }
  }

  async drain(): Promise<void> {
    const cluster = this.#cluster;
    const drains = this.#queues.flatMap((queue) =>
      cluster.nodes.map((node) => ({ run: () => this.#drainAt(node, queue) })),
    );
    await cluster.runAll(drains, drainMsMax);
    // The log of expiries has a timer until its last line, and for one quiet minute after that.
    await cluster.pass(130_000);
    cluster.checkTimers();
  }

  /** An enqueue must wake a consumer waiting at the same node long before its next poll. */
  async serveWaiting(delaySeconds = 0): Promise<void> {
    const cluster = this.#cluster;
    for (const node of cluster.nodes) {
      let isServed = false;
      const waiting = this.#take(node, 10).then((delivery) => {
        isServed = true;
        return delivery;
      });
      await cluster.pass(100);
      void this.#put(node, `for ${node.name}${delaySeconds > 0 ? ", later" : ""}`, delaySeconds);
      // A due time may be rounded up to a whole second, and a node's clock may run slowly.
      if (delaySeconds > 0) await cluster.pass((delaySeconds + 3) * 1_000);
      await cluster.pass(cluster.isOnLog ? servedOnLogMsMax : servedMsMax);
      if (!isServed) cluster.violate("P11 progress", `nobody wakes who waits at ${node.name}`);
      await cluster.settled(this.#ack(node, await cluster.settled(waiting)));
    }
  }

  /**
   * An ack never reaches the store, and its node waits for the store for longer than the lease
   * lasts. Meanwhile another consumer gets the message and acks it.
   */
  async loseAck(): Promise<void> {
    const cluster = this.#cluster;
    const [one, other] = cluster.nodes;
    if (one === undefined || other === undefined) return;
    await cluster.settled(this.#put(one, "acked twice"));
    const delivery = await cluster.settled(this.#take(one, 1));
    cluster.provoke("store-request-lost");
    const acking = this.#ack(one, delivery);
    await cluster.settled(this.#ack(other, await cluster.settled(this.#take(other, 10))));
    await cluster.settled(acking);
  }

  /** Messages that a stream had leased ahead must be available as soon as it is closed. */
  async leaveStream(): Promise<void> {
    const cluster = this.#cluster;
    const [node] = cluster.nodes;
    const queue = this.#queues[0] ?? "";
    if (node === undefined) return;
    for (let at = 0; at < 3; at += 1) await cluster.settled(this.#put(node, `ahead ${at}`));
    const ask = { queue, owner: "leaver", pageSize: 3, waitSeconds: 0 };
    const delivered: SeenDelivery[] = [];
    // The first comes alone, the others together.
    const run: QueueCall["run"] = async (queues, signal) => {
      const stream = await queues.subscribe(ask, { signal });
      for await (const delivery of stream) {
        delivered.push(await seen(delivery));
        if (delivered.length === 2) break;
      }
      return stream.close();
    };
    await cluster.settled(
      cluster.network.call(node, { verb: "subscribe", about: ask, run }, 10_000),
    );
    let isServed = false;
    const waiting = this.#take(node, 10).then((delivery) => {
      isServed = true;
      return delivery;
    });
    await cluster.pass(cluster.isOnLog ? servedOnLogMsMax : servedMsMax);
    if (!isServed) cluster.violate("P08 given back", "a closed stream keeps what it leased ahead");
    for (const delivery of delivered) await cluster.settled(this.#ack(node, delivery));
    await cluster.settled(this.#ack(node, await cluster.settled(waiting)));
  }

  #put(node: SimNode, payload: string, delaySeconds = 0): Promise<unknown> {
    const request = { queue: this.#queues[0] ?? "", maxAttempts: 9, delaySeconds };
    return this.#cluster.network.call(node, enqueueCall(request, payload), 10_000);
  }

  async #take(node: SimNode, visibilitySeconds: number): Promise<SeenDelivery | undefined> {
    const ask = { waitSeconds: 20, pageSize: 1, visibilitySeconds };
    const call = dequeueCall(this.#queues[0] ?? "", "last", ask);
    const outcome = await this.#cluster.network.call(node, call, 60_000);
    return outcome.kind === "ok" ? (outcome.response as readonly SeenDelivery[])[0] : undefined;
  }

  async #ack(node: SimNode, delivery: SeenDelivery | undefined): Promise<void> {
    if (delivery === undefined) return;
    await this.#cluster.network.call(node, settleCall("ack", delivery, {}), 30_000);
  }

  /** Lists the dead letters and the messages still queued; each queued one is a violation. */
  inventory(): FinalState {
    const { truth } = this.#cluster;
    const left = new Set<string>();
    for (const { name, bytes } of truth.objects(messagePrefix)) {
      // The sweep may be the first to roll back an abandoned transaction.
      if (decodeMessage(name, bytes).message.staged !== undefined) continue;
      left.add(ownerOf(name).messageId);
      this.#cluster.violate("P11 progress", `${name} is never delivered`);
    }
    const letters = truth.objects(deadLetterPrefix);
    return { left, dead: new Set(letters.map(({ name }) => ownerOf(name).messageId)) };
  }

  /** Redrives every dead letter, and checks that each is delivered once. */
  async redriveAll(ledger: QueueLedger): Promise<void> {
    const { truth, network } = this.#cluster;
    // How often each payload is still to be delivered.
    const expected = new Map<string, number>();
    for (const { name } of truth.objects(deadLetterPrefix)) {
      const { messageId } = ownerOf(name);
      // A replace may have changed the payload since the message was first stored.
      const death = ledger.deaths.findLast((one) => one.messageId === messageId);
      const payload = death?.payload ?? ledger.payloadOf(messageId) ?? name;
      expected.set(payload, (expected.get(payload) ?? 0) + 1);
    }
    if (expected.size === 0) return;
    const from = network.operations.length;
    const [node] = this.#cluster.nodes;
    this.#cluster.provoke("store-conflict-retry");
    // Of several letters with one unique key, a redrive takes one and skips the others.
    const letters = () => truth.objects(deadLetterPrefix);
    const hasKey = ({ name, bytes }: NamedObject) => decodeMessage(name, bytes).message.unique;
    for (let rounds = Math.max(1, letters().filter(hasKey).length); rounds > 0; rounds -= 1) {
      await this.#cluster.runAll(
        this.#queues.map((queue) => ({ run: () => this.#redriveQueue(node, queue) })),
        drainMsMax,
      );
      await this.drain();
    }
    for (const { verb, outcome } of network.operations.slice(from)) {
      if (verb !== "dequeue" || outcome?.kind !== "ok") continue;
      for (const { payload } of outcome.response as readonly SeenDelivery[]) {
        const count = expected.get(payload);
        if (count !== undefined) expected.set(payload, count - 1);
      }
    }
    for (const [payload, count] of expected) {
      if (count === 0) continue;
      const text = count > 0 ? `is missing ${count} times` : `came ${-count} times too often`;
      this.#cluster.violate("P08 redrive", `${payload} ${text}`);
    }
    for (const { name } of truth.objects(deadLetterPrefix)) {
      this.#cluster.violate("P08 redrive", `${name} is dead again`);
    }
  }

  /**
   * Sweeps for a day, plus two rounds to finish those already begun (keys and queues are swept
   * separately), then checks that no payload, state or lease outlives its message.
   */
  async leaveNothing(): Promise<void> {
    const cluster = this.#cluster;
    await cluster.sweepAll(5, sweepPauseMs);
    const objects = cluster.truth.objects("");
    const sweptUnix = cluster.nowUnix - (2 * sweepPauseMs) / 1000;
    for (const text of leftoversIn(
      { objects, streams: cluster.truth.streamNames("") },
      sweptUnix,
    )) {
      cluster.violate("P11 leftover", text);
    }
    for (const { name } of objects) {
      if (name.startsWith(messagePrefix)) cluster.violate("P11 leftover", `${name} is still there`);
      if (!name.startsWith(recordPrefix) || stateOwnerOf(name) === undefined) continue;
      cluster.violate("P11 leftover", `${name}: the state of a message that is gone`);
    }
  }

  async #redriveQueue(node: SimNode | undefined, queue: string): Promise<void> {
    if (node === undefined) return;
    const walk = `last ${this.#cluster.network.operations.length} ${queue}`;
    let cursor: string | undefined;
    do {
      const call = redrivePageCall(walk, { queue, cursor });
      const outcome = await this.#cluster.network.call(node, call, 60_000);
      if (outcome.kind !== "ok") {
        this.#cluster.violate("P08 redrive", `of all of ${queue}: ${JSON.stringify(outcome)}`);
        return;
      }
      ({ cursor } = outcome.response as DeadLetterChange);
    } while (cursor !== undefined);
  }

  async #drainAt(node: SimNode, queue: string): Promise<void> {
    const ask = { waitSeconds: 30, pageSize: 5, visibilitySeconds: 10 };
    for (;;) {
      const outcome = await this.#cluster.network.call(
        node,
        dequeueCall(queue, "drain", ask),
        60_000,
      );
      if (outcome.kind !== "ok") {
        if (outcome.kind === "failed" && outcome.code === "waiting") return;
        this.#cluster.violate("P11 progress", `draining ${queue}: ${JSON.stringify(outcome)}`);
        return;
      }
      for (const delivery of outcome.response as readonly SeenDelivery[]) {
        await this.#cluster.network.call(node, settleCall("ack", delivery, {}), 10_000);
      }
    }
  }
}
