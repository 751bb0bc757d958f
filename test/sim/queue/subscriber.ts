/**
 * Seeded subscribers: they open a stream at one node, settle its deliveries through any node, stall
 * for longer than their leases last, and disconnect midway.
 */
import type { DeliveryStream, ServedQueues } from "../../../src/api/queues.ts";
import type { SimNode } from "../node.ts";
import { settleCall } from "./calls.ts";
import { type SeenDelivery, seen } from "./delivery.ts";
import type { QueueCall } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs, Worker } from "./worker.ts";

/** A stream as the node that serves it knows it, once it is closed there. */
export interface ClosedStream {
  readonly node: SimNode;
  /** The life of the node in which it was closed. */
  readonly life: number;
  /** Unique to this stream. */
  readonly owner: string;
  /** Leases of the deliveries that left the node. */
  readonly handed: ReadonlySet<string>;
}

export interface SubscriberDependencies extends ClientDependencies {
  readonly closed: (stream: ClosedStream) => void;
}

interface Session {
  readonly node: SimNode;
  readonly queue: string;
  readonly ask: {
    readonly pageSize: number;
    readonly waitSeconds: number;
    readonly visibilityTimeoutSeconds: number;
  };
  readonly arrived: SeenDelivery[];
}

/** Milliseconds between polls for new deliveries. */
const pollMs = 40;

export class Subscriber {
  readonly #deps: SubscriberDependencies;
  readonly #worker: Worker;
  /** A session has two streams if the network has doubled its request. */
  readonly #opened: { readonly owner: string; readonly handed: Set<string> }[] = [];
  #streams = 0;

  constructor(deps: SubscriberDependencies) {
    this.#deps = deps;
    this.#worker = new Worker(deps);
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng, nodes } = this.#deps;
    while (this.#worker.calls < scenario.callsEach) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 2));
      const ask = {
        pageSize: rng.pick([1, 2, 3, 6]),
        waitSeconds: rng.pick([-1, 1, 3, 0]),
        visibilityTimeoutSeconds: rng.pick([3, 5, 10, 20]),
      };
      const queue = `q${rng.below(scenario.queues)}`;
      await this.#session({ node: rng.pick(nodes).route(), queue, ask, arrived: [] });
    }
  }

  /** Three workers with a stream each, who ack together and so get their next messages. */
  async runInBatches(): Promise<void> {
    const { scenario, scheduler, rng, nodes } = this.#deps;
    while (this.#worker.calls < scenario.callsEach) {
      const ask = { pageSize: 1, waitSeconds: 0, visibilityTimeoutSeconds: rng.pick([3, 10]) };
      const common = {
        node: rng.pick(nodes).route(),
        queue: `q${rng.below(scenario.queues)}`,
        ask,
      };
      const sessions = [0, 1, 2].map((): Session => ({ ...common, arrived: [] }));
      let open = sessions.length;
      for (const session of sessions) void this.#open(session).then(() => open--);
      while (open > 0) {
        await scheduler.sleep(rng.between(1, rng.chance(0.03) ? 5_000 : 300));
        const busy = sessions.filter(({ arrived }) => arrived.length > 0);
        const node = rng.chance(0.9) ? common.node : rng.pick(nodes);
        if (busy.length > 0) await this.#ackTogether(node, common.queue, busy);
      }
    }
  }

  /** Each ack is recorded as an operation of its own, and so is each delivery. */
  async #ackTogether(node: SimNode, queue: string, busy: readonly Session[]): Promise<void> {
    const { network } = this.#deps;
    const held = busy.flatMap(({ arrived }) => arrived.splice(0, 1));
    const streams = held.map((one) => this.#opened.find(({ handed }) => handed.has(one.leaseId)));
    const run: QueueCall["run"] = async (queues, signal) => {
      const takes = streams.map((opened) => {
        const about = { queue, owner: opened?.owner, window: 1 };
        return network.begin(node.name, { verb: "dequeue", about });
      });
      const messages = held.map((one) => ({ ...one, next: true }));
      const { next } = await queues.ackMany({ queue, messages }, { signal });
      const results: SeenDelivery[][] = busy.map(() => []);
      for (const { index, delivery } of next) {
        streams[index]?.handed.add(delivery.leaseId);
        results[index]?.push(await seen(delivery));
      }
      for (const [at, take] of takes.entries()) {
        network.end(take, { kind: "ok", response: results[at] });
      }
      return results;
    };
    const parts = held.map((one) => ({ ...settleCall("ack", one, {}).about, acks: held.length }));
    const call = { verb: "ack", about: {}, parts, run } as const;
    const outcome = await this.#worker.call(node, call, callTimeoutMs);
    if (outcome.kind !== "ok") await Promise.all(held.map((one) => this.#worker.work(one)));
    else {
      const results = outcome.response as SeenDelivery[][];
      for (const [at, page] of results.entries()) busy[at]?.arrived.push(...page);
    }
  }

  /** Resolves when the stream is over. */
  #open(session: Session): Promise<unknown> {
    const { rng } = this.#deps;
    // A stream has no end of its own: this is when its client goes away.
    const disconnectAfterMs = rng.between(500, 20_000);
    const about = { queue: session.queue, ...session.ask };
    const run: QueueCall["run"] = (queues, signal) => this.#serve(session, queues, signal);
    return this.#worker.call(session.node, { verb: "subscribe", about, run }, disconnectAfterMs);
  }

  async #session(session: Session): Promise<void> {
    const { rng, scheduler } = this.#deps;
    let isOver = false;
    void this.#open(session).then(() => {
      isOver = true;
    });
    const leavesRest = rng.chance(0.5);
    while (!isOver || (session.arrived.length > 0 && !leavesRest)) {
      const delivery = session.arrived.shift();
      if (delivery === undefined) await scheduler.sleep(pollMs);
      else if (rng.chance(0.05)) await scheduler.sleep(rng.between(2_000, 15_000));
      else await this.#worker.work(delivery);
    }
  }

  /** The stream at its node: each delivery is an operation of its own. */
  async #serve(session: Session, queues: ServedQueues, signal: AbortSignal): Promise<unknown> {
    const { name } = this.#deps;
    const { node, queue, ask } = session;
    const { life } = node.process;
    this.#streams += 1;
    const owner = `${name}.s${this.#streams}`;
    const handed = new Set<string>();
    this.#opened.push({ owner, handed });
    const stream = await queues.subscribe({ queue, owner, ...ask }, { signal });
    try {
      await this.#pump(session, { owner, stream, handed });
    } finally {
      await stream.close();
      this.#deps.closed({ node, life, owner, handed });
    }
    return handed.size;
  }

  async #pump(
    { node, queue, ask, arrived }: Session,
    from: { owner: string; stream: DeliveryStream; handed: Set<string> },
  ): Promise<void> {
    const { network } = this.#deps;
    const { owner } = from;
    const about = { queue, owner, window: ask.pageSize };
    const deliveries = from.stream[Symbol.asyncIterator]();
    for (;;) {
      const operation = network.begin(node.name, { verb: "dequeue", about });
      const next = await deliveries.next();
      if (next.done === true) {
        network.end(operation, { kind: "failed", code: "end of stream", unknown: false });
        return;
      }
      const delivery = await seen(next.value);
      from.handed.add(delivery.leaseId);
      network.end(operation, { kind: "ok", response: [delivery] });
      network.links.push(node, () => arrived.push(delivery));
      await this.#written(node);
    }
  }

  /** Simulates a client that sometimes reads slowly, which delays messages leased ahead. */
  async #written({ process }: SimNode): Promise<void> {
    const { rng, scheduler } = this.#deps;
    if (!rng.chance(0.6)) return;
    const { life } = process;
    await new Promise<void>((resolve) => {
      scheduler.after(rng.between(10, 4_000), () => process.deliver(life, resolve));
    });
  }
}
