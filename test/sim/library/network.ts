/**
 * Connections between programs and servers. Each call has one of its own, so calls overtake each
 * other, while the packets of one call keep their order. A connection that loses a packet breaks.
 */
import type { Faults } from "../faults.ts";
import type { SimNode } from "../node.ts";
import type { SimProcess } from "../process.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";

type Direction = "to" | "from";

/** After this long without a response to its pings, either end gives a connection up. */
const silenceMs = 30_000;

export class Network {
  readonly scheduler: Scheduler;
  /** Added to the time that each packet takes. */
  distanceMs = 0;
  readonly #faults: Faults;
  readonly #rng: Rng;
  /** Links that are cut, as `to:<node>` and `from:<node>`. */
  readonly #cut = new Set<string>();

  constructor(scheduler: Scheduler, faults: Faults, rng: Rng) {
    this.scheduler = scheduler;
    this.#faults = faults;
    this.#rng = rng;
  }

  cut(node: SimNode, direction: Direction): void {
    this.#cut.add(`${direction}:${node.name}`);
  }

  heal(node?: SimNode): void {
    if (node === undefined) this.#cut.clear();
    for (const direction of ["to", "from"]) this.#cut.delete(`${direction}:${node?.name}`);
  }

  delayMs(): number {
    const isSlow = this.#faults.strikes("net-slow");
    return this.distanceMs + (isSlow ? this.#rng.between(20, 3_000) : this.#rng.between(0.05, 3));
  }

  /** If a packet is lost now: how long it takes until the two ends notice. */
  lossMs(node: SimNode, direction: Direction): number | undefined {
    if (this.#cut.has(`${direction}:${node.name}`)) return silenceMs;
    const fault = direction === "to" ? "net-request-lost" : "net-reply-lost";
    return this.#faults.strikes(fault) ? this.#rng.pick([0, 0, silenceMs]) : undefined;
  }
}

/** One end of a connection. */
interface End {
  readonly process: SimProcess;
  readonly life: number;
  /** What is on its way here. A thawed process runs its events in any order, so they share this. */
  readonly incoming: (() => void)[];
  lastArrivalMs: number;
}

export class Connection {
  /** Called in the program, and in the server, when it notices that the connection has broken. */
  onLost: () => void = () => {};
  onClientGone: () => void = () => {};
  onClosed: () => void = () => {};
  readonly #network: Network;
  readonly #node: SimNode;
  readonly #client: End;
  readonly #server: End;
  readonly #unwatch: readonly (() => void)[];
  #isOver = false;

  constructor(network: Network, program: SimProcess, node: SimNode) {
    this.#network = network;
    this.#node = node;
    this.#client = endIn(program);
    this.#server = endIn(node.process);
    this.#unwatch = [program, node.process].map((process) => process.onDeath(() => this.break()));
  }

  toServer(arrive: () => void): void {
    this.#send("to", this.#server, arrive);
  }

  /** `beforeArrival` runs when the packet reaches the program's machine. */
  toClient(arrive: () => void, beforeArrival?: () => void): void {
    this.#send("from", this.#client, arrive, beforeArrival);
  }

  /** What is on its way still arrives. */
  close(): void {
    this.#isOver = true;
    for (const unwatch of this.#unwatch) unwatch();
    this.onClosed();
  }

  break(noticeMs = 0): void {
    if (this.#isOver) return;
    this.close();
    this.#carry(this.#client, noticeMs, () => this.onLost());
    this.#carry(this.#server, noticeMs, () => this.onClientGone());
  }

  #send(direction: Direction, end: End, arrive: () => void, beforeArrival?: () => void): void {
    if (this.#isOver) return;
    const noticeMs = this.#network.lossMs(this.#node, direction);
    if (noticeMs === undefined) this.#carry(end, 0, arrive, beforeArrival);
    else this.break(noticeMs);
  }

  #carry(end: End, extraMs: number, arrive: () => void, beforeArrival?: () => void): void {
    const { scheduler } = this.#network;
    const dueMs = scheduler.now + extraMs + this.#network.delayMs();
    end.lastArrivalMs = Math.max(end.lastArrivalMs, dueMs);
    end.incoming.push(arrive);
    scheduler.after(end.lastArrivalMs - scheduler.now, () => {
      beforeArrival?.();
      end.process.deliver(end.life, () => end.incoming.shift()?.());
    });
  }
}

function endIn(process: SimProcess): End {
  return { process, life: process.life, incoming: [], lastArrivalMs: 0 };
}
