/** A shared log in virtual time, on a store that answers after a while and counts its requests. */
import { Engine } from "../../../../../src/engine/engine.ts";
import type { Blobs } from "../../../../../src/features/shared-log/storage/blobs/blobs.ts";
import { CommandWriter } from "../../../../../src/features/shared-log/storage/log/command-writer.ts";
import type { LogNode } from "../../../../../src/features/shared-log/storage/log/log-handle.ts";
import { logTimes } from "../../../../../src/features/shared-log/storage/log/log-ports.ts";
import { LogRequests } from "../../../../../src/features/shared-log/storage/log/log-requests.ts";
import { LogStandby } from "../../../../../src/features/shared-log/storage/log/log-standby.ts";
import { LogStore } from "../../../../../src/features/shared-log/storage/log/log-store.ts";
import { openHandle } from "../../../../../src/features/shared-log/storage/log/open-handle.ts";
import { MemoryReplica } from "../../../../../src/features/shared-log/storage/log/replica.ts";
import {
  type Instant,
  type MachineClock,
  type Monotonic,
  pause,
} from "../../../../../src/ports/clock.ts";
import type { Store } from "../../../../../src/ports/store.ts";
import { silentTelemetry } from "../../../../../src/ports/telemetry.ts";
import type { SimChannels } from "../../../../sim/log/sim-channels.ts";
import { Rng } from "../../../../sim/rng.ts";
import { Scheduler } from "../../../../sim/scheduler.ts";
import { simRandom } from "../../../../sim/sim-random.ts";
import { MemoryBlobs } from "../../../../support/memory-blobs.ts";

const epochMs = 1_700_000_000_000;
const beforeCreate = async (): Promise<undefined> => undefined;

export class TimedLog {
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  /** Like a real store, it tells whole seconds. */
  readonly blobs = new MemoryBlobs(() => Math.floor(this.trueMs / 1000) * 1000 + this.storeAheadMs);
  storeAheadMs = 0;
  /** Time for which the nodes stood still: their uptime has passed, and no timer has run. */
  frozenMs = 0;
  requests = { create: 0, get: 0, list: 0, delete: 0, frames: 0 };
  /** Nodes that start afterwards have channels. */
  channels: SimChannels | undefined;
  #latencyMs: number;
  #nodes = 0;

  constructor(latencyMs = 20, seed = 1) {
    this.rng = new Rng(seed);
    this.scheduler = new Scheduler(this.rng);
    this.#latencyMs = latencyMs;
  }

  get trueMs(): number {
    return epochMs + this.scheduler.now;
  }

  /** Makes nodes with a round trip of their own. */
  at(latencyMs: number): Pick<TimedLog, "command" | "standby"> {
    const making = <T>(make: () => T): T => {
      const usualMs = this.#latencyMs;
      this.#latencyMs = latencyMs;
      const made = make();
      this.#latencyMs = usualMs;
      return made;
    };
    return {
      command: (...args) => making(() => this.command(...args)),
      standby: () => making(() => this.standby()),
    };
  }

  /** Lets time pass until `work` is done. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    let isDone = false;
    const result = work().finally(() => {
      isDone = true;
    });
    result.catch(() => {});
    await this.scheduler.run(this.scheduler.now + 7 * 86_400_000, () => isDone);
    return isDone ? result : Promise.reject(new Error("it never ended"));
  }

  /** The requests that `work` made, and how long it took. */
  async measure(work: () => Promise<unknown>) {
    this.requests = { create: 0, get: 0, list: 0, delete: 0, frames: 0 };
    const fromMs = this.scheduler.now;
    await this.run(work);
    return { ...this.requests, ms: this.scheduler.now - fromMs };
  }

  async command(
    wallAheadMs = 0,
    catchesUp = true,
    replica = new MemoryReplica(),
  ): Promise<LogStore> {
    const handle = await openHandle({ ...this.#node(wallAheadMs), replica }, { beforeCreate });
    return new LogStore(new CommandWriter(handle, catchesUp), { onClosed: async () => {} });
  }

  standby(): LogStandby {
    return new LogStandby(this.#node(0), beforeCreate);
  }

  async owner(leaseMs = 10_000): Promise<LogStore> {
    const taken = await this.standby().take({ node: "a", endpoints: [], leaseMs });
    if (taken instanceof LogStore) return taken;
    throw taken;
  }

  engine(store: LogStore & Store): Engine {
    this.#nodes += 1;
    return new Engine({
      store,
      clock: store.log.clock,
      random: simRandom(this.rng, this.#nodes),
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 1024 * 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
    });
  }

  #node(wallAheadMs: number): LogNode {
    const { scheduler } = this;
    this.#nodes += 1;
    const machine: MachineClock = {
      wallMs: () => (this.trueMs + wallAheadMs) as Instant,
      monotonicMs: () => scheduler.now as Monotonic,
      read: () => ({ boot: "", upMs: scheduler.now + this.frozenMs, wallMs: machine.wallMs() }),
      schedule(delayMs, run) {
        const event = scheduler.after(delayMs, run);
        return { cancel: () => Object.assign(event, { cancelled: true }) };
      },
    };
    const requests = new LogRequests({
      blobs: this.#slowBlobs(),
      channels: this.channels?.connect(),
      machine,
      random: simRandom(this.rng, this.#nodes),
      telemetry: silentTelemetry,
      pause: (ms, signal) => pause(machine, ms, signal).then(() => signal?.throwIfAborted()),
      times: logTimes,
      retry: { attempts: 3, baseDelayMs: 100, maxDelayMs: 1_000, multiplier: 2 },
    });
    return { requests, replica: new MemoryReplica(), writer: `writer ${this.#nodes}` };
  }

  #slowBlobs(): Blobs {
    const { blobs } = this;
    const latencyMs = this.#latencyMs;
    const half = (): Promise<void> =>
      this.scheduler.sleep((latencyMs / 2) * this.rng.between(0.8, 1.2));
    const slow = async <T>(verb: keyof TimedLog["requests"], call: () => Promise<T>) => {
      this.requests[verb] += 1;
      await half();
      return await call().finally(half);
    };
    return {
      label: blobs.label,
      create: (name, body) => {
        if (name.startsWith("log/")) this.requests.frames += 1;
        return slow("create", () => blobs.create(name, body));
      },
      get: (name, range) => slow("get", () => blobs.get(name, range)),
      list: (prefix) => slow("list", () => blobs.list(prefix)),
      delete: (names) => slow("delete", () => blobs.delete(names)),
      close: async () => {},
    };
  }
}
