/** Planned restarts: the product's own shutdown, on a simulated node. */
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import type { Listener } from "../../../src/server/listener.ts";
import type { Router } from "../../../src/server/router.ts";
import type { ServerOptions } from "../../../src/server/server.ts";
import type { SimNode } from "../node.ts";
import { SimClock } from "../sim-clock.ts";
import type { Connection } from "./network.ts";
import type { Stage } from "./stage.ts";

type DrainState = Pick<Router, "lockd" | "draining" | "announcesDrain">;

/** The function of that name in `src/server/server.ts`, with what it uses of its arguments. */
export type StopServer = (
  options: Partial<ServerOptions>,
  router: DrainState,
  listeners: readonly Pick<Listener, "close" | "closeNow">[],
) => Promise<void>;

const shutdownTimeoutMs = 10_000;
const drainGracesMs = [0, 0, 1_000, 10_000, 10_000];

/** With the time that its listener takes to close, a server is away for less than 5 s. */
const downtimesMs = [0, 900, 2_000, 4_000];

/** One life of a server: its listener, and what its router says of a drain. */
export class ServerLife {
  isStopping = false;
  isListening = true;
  readonly #stage: Stage;
  readonly #node: SimNode;
  readonly #router: DrainState;
  /** Each with a function that wakes its stream. */
  readonly #open = new Map<Connection, () => void>();
  #onIdle = (): void => {};

  constructor(stage: Stage, node: SimNode) {
    this.#stage = stage;
    this.#node = node;
    this.#router = { lockd: node.lockd, draining: false, announcesDrain: false };
  }

  /** True if a WebSocket gets the notice of a drain before its next packet. */
  get announcesDrain(): boolean {
    return this.#router.announcesDrain;
  }

  accept(connection: Connection, wake: () => void): void {
    this.#open.set(connection, wake);
    connection.onClosed = () => {
      this.#open.delete(connection);
      if (this.#open.size === 0) this.#onIdle();
    };
  }

  /** Resolves when the server runs again, or a fault has killed it during its shutdown. */
  async restart(): Promise<void> {
    const { scheduler, rng, plan, code } = this.#stage;
    const node = this.#node;
    const { process, hardware, engine } = node;
    const { life } = process;
    this.isStopping = true;
    const options = {
      clock: new SimClock({ scheduler, hardware, process }),
      telemetry: silentTelemetry,
      // Most holders would be done before the end of a drain.
      drainGraceMs: rng.pick(plan.hasPlainReads ? [0, 0, 0, 0, 1_000] : drainGracesMs),
      shutdownTimeoutMs,
      keepsLeases: !plan.announcesDrain,
    };
    this.#stage.note(`${node.name} drains for up to ${options.drainGraceMs} ms`);
    // The end of the process cuts the connections that are left.
    const listener = { close: () => this.#close(), async closeNow() {} };
    const death = new Promise<void>((resolve) => process.onDeath(resolve));
    await Promise.race([code.stopServer(options, this.#router, [listener]), death]);
    if (!process.isAlive(life)) return;
    node.crash();
    await scheduler.sleep(rng.pick(downtimesMs));
    if (node.engine === engine) node.restart();
  }

  async #close(): Promise<void> {
    this.#stage.note(`${this.#node.name} closes its listener`);
    this.isListening = false;
    for (const wake of this.#open.values()) wake();
    if (this.#open.size > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
  }
}
