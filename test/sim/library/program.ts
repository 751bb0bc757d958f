/** One life of a program: the product's client on a simulated clock and network. */
import type { ConsumerGroup } from "../../../src/client/consumers/consumer-types.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import type { SimNode } from "../node.ts";
import type { Rng } from "../rng.ts";
import { SimProgram } from "../sim-program.ts";
import { Sockets } from "./sockets.ts";
import type { Stage } from "./stage.ts";

/** The reason with which a program aborts its calls. */
export class Aborted extends Error {
  override readonly name = "Aborted";
  override readonly message = "the program has aborted the call";
}

export class Program extends SimProgram {
  readonly name: string;
  readonly rng: Rng;
  readonly client: LockdClient;
  readonly sockets: readonly Sockets[];
  readonly isDrainAware: boolean;
  /** The events of which the library has warned. */
  readonly warnings = new Set<string>();
  /** Called before each attempt of a call, also if no server listens. */
  beforeRequest: (step: string) => void = () => {};
  /** Called when a call leaves the program, and just before a response reaches it. */
  onStep: (step: string, moment: "call" | "response") => void = () => {};
  consumers: ConsumerGroup | undefined;
  /** Set once the program has begun to close its client. */
  closed: Promise<void> | undefined;
  /** True once it has begun to close its client with that option. */
  releasesSessions = false;
  /** True once a read without a lease has failed, after which a plain commit may fail too. */
  hasFailedRead = false;
  #abort = new AbortController();

  /** It has an endpoint for each of `servers`. */
  constructor(stage: Stage, name: string, servers: readonly SimNode[] = stage.nodes) {
    const rng = stage.rng.fork(name);
    super(stage.scheduler, rng.chance(0.3) ? rng.between(-20_000, 20_000) : 0);
    this.name = name;
    this.rng = rng;
    const { announcesDrain, troubles } = stage.plan;
    this.isDrainAware = !(
      announcesDrain &&
      troubles.includes("server drained") &&
      rng.chance(0.25)
    );
    this.sockets = servers.map((node, at) => new Sockets(stage, this, node, at + 1));
    const endpoints = this.sockets.map(({ url }) => url);
    const warn = (event: string, fields?: object): void => {
      this.warnings.add(event);
      stage.note(`${name} warns ${event}`, JSON.stringify(fields));
    };
    // On a manual clock the library waits for no real turn of the event loop.
    const clock = Object.assign(this.clock, { isManual: true });
    const options = { clock, random: rng, logger: { debug() {}, warn } };
    const { clientOver, HttpLockd } = stage.code;
    this.client = clientOver((onDraining) => new HttpLockd({ ...options, endpoints, onDraining }), {
      ...options,
      drainAware: this.isDrainAware,
      mayFailOver: endpoints.length > 1,
      // A client with traces gathers no enqueues and no acks.
      traceContext: rng.chance(0.15) ? () => undefined : undefined,
    });
  }

  /** False once the program begins nothing new. */
  get isWorking(): boolean {
    return this.isAlive && this.closed === undefined;
  }

  /** The signal for a call that begins now. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** The same with a reason of its own. The library marks a reason if a commit is in doubt. */
  ownSignal(): AbortSignal {
    const own = new AbortController();
    this.signal.addEventListener("abort", () => own.abort(new Aborted()));
    return own.signal;
  }

  /** Aborts the calls that are under way. */
  abort(): void {
    const current = this.#abort;
    this.#abort = new AbortController();
    current.abort(new Aborted());
  }

  close(): Promise<void> {
    if (this.closed !== undefined) return this.closed;
    this.releasesSessions = this.rng.chance(0.5);
    this.closed = this.client.close({ releaseSessions: this.releasesSessions });
    return this.closed;
  }
}
