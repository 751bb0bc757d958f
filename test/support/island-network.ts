/** The network between the servers of `islands.ts`, and its faults. */

import type { CallerRights } from "../../src/api/access.ts";
import type { Cluster } from "../../src/api/cluster.ts";
import type { Lockd, LockdCall } from "../../src/api/lockd.ts";
import { type Fields, writeFields } from "../../src/api/operations/fields.ts";
import type { PlainOperation } from "../../src/api/operations/operation.ts";
import { readFields } from "../../src/client/transports/http/read-response.ts";
import type { PeerCall, Peers } from "../../src/features/islands/ports/peers.ts";
import { pause } from "../../src/ports/clock.ts";
import { forwardedCaller } from "../../src/server/access.ts";
import { ManualClock } from "./manual-clock.ts";

export interface SentCall {
  readonly from: string;
  readonly to: string;
  /** The operation's name. */
  readonly name: string;
  readonly atMs: number;
  readonly request: unknown;
}

export interface Listener {
  readonly cluster: Cluster;
  readonly death: AbortSignal;
  /** @throws node_passive */
  engine(): Lockd;
}

export const endpointOf = (name: string): string => `https://${name}.test`;
export const nameOf = (endpoint: string): string => new URL(endpoint).hostname.replace(".test", "");

/** A call that is made with the server's certificate. */
export function asServer(name: string): LockdCall {
  const actingFor = (rights: CallerRights) =>
    forwardedCaller(rights, { defaultNamespace: "default" });
  return {
    caller: { identity: `CN=${name}`, nodeId: `node-${name}`, require: () => {}, actingFor },
  };
}

export abstract class IslandNetwork {
  readonly clock = new ManualClock();
  readonly calls: SentCall[] = [];
  /** Called before each delivery; what it throws is the call's failure. */
  intercept: ((call: SentCall) => void | Promise<void>) | undefined;
  readonly #down = new Set<string>();
  readonly #delays = new Map<string, number>();
  readonly #drops = new Map<string, number>();

  /** Calls from and to a server fail at once, until `heal`. "witness" names the witness. */
  down(name: string): void {
    this.#down.add(name);
  }

  /** Whatever these two send each other is lost. */
  cut(a: string, b: string): void {
    this.delay(a, b, Infinity);
    this.delay(b, a, Infinity);
  }

  /** Requests and responses from one server to the other take this long. */
  delay(from: string, to: string, ms: number): void {
    this.#delays.set(`${from} ${to}`, ms);
  }

  /** The next `count` calls take effect, and their responses are lost. */
  dropResponse(from: string, to: string, count = 1): void {
    this.#drops.set(`${from} ${to}`, count);
  }

  heal(): void {
    for (const faults of [this.#down, this.#delays, this.#drops]) faults.clear();
  }

  protected abstract listener(name: string): Listener | undefined;

  protected isDown(name: string): boolean {
    return this.#down.has(name);
  }

  protected peersOf(server: string, death: AbortSignal): Peers {
    return {
      call: async (endpoint, operation, request, call) => {
        death.throwIfAborted();
        return this.#timed(this.#deliver(server, nameOf(endpoint), operation, request), call);
      },
    };
  }

  #timed<Result>(response: Promise<Result>, { timeoutMs, signal }: PeerCall): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const aborted = (): void => reject(new Error("aborted"));
    const timer = this.clock.schedule(timeoutMs, () => reject(new Error("timed out")));
    if (signal?.aborted) aborted();
    signal?.addEventListener("abort", aborted);
    response.then(resolve, reject);
    return promise.finally(() => {
      timer.cancel();
      signal?.removeEventListener("abort", aborted);
    });
  }

  async #deliver<Request, Result>(
    from: string,
    to: string,
    operation: PlainOperation<Request, Result>,
    request: Request,
  ): Promise<Result> {
    const sent = { from, to, name: operation.name, atMs: this.clock.wallMs(), request };
    this.calls.push(sent);
    await this.#travel(from, to);
    await this.intercept?.(sent);
    const life = this.listener(to);
    if (life === undefined) throw new Error("connection refused");
    const isDropped = (this.#drops.get(`${from} ${to}`) ?? 0) > 0;
    if (isDropped) this.#drops.set(`${from} ${to}`, (this.#drops.get(`${from} ${to}`) ?? 0) - 1);
    const lockd = operation.standby
      ? ({ cluster: life.cluster } as unknown as Lockd)
      : life.engine();
    try {
      return throughJson(operation.response, await operation.run(lockd, request, asServer(from)));
    } finally {
      await (isDropped ? never() : this.#travel(to, from));
      await (life.death.aborted ? Promise.reject(new Error("connection reset")) : undefined);
    }
  }

  async #travel(from: string, to: string): Promise<void> {
    if (this.#down.has(from) || this.#down.has(to)) throw new Error("host unreachable");
    const ms = this.#delays.get(`${from} ${to}`) ?? 0;
    if (ms > 0) await (ms === Infinity ? never() : pause(this.clock, ms));
  }
}

function never(): Promise<never> {
  return new Promise(() => {});
}

export function throughJson<T>(fields: Fields<T>, value: T): T {
  return readFields(fields, JSON.parse(JSON.stringify(writeFields(fields, value))));
}
