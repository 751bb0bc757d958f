/**
 * The store port as one life of a node sees it: every call takes virtual time, every write passes
 * points at which the node can die, and every fault of the store strikes here.
 *
 * Two variants. Shared: a remote store that many nodes write with compare-and-swap; what was sent
 * lands whatever becomes of the sender. Exclusive: the node's own disk with a volatile cache; what
 * is not synced when the node dies may be lost, and nothing lands after it died.
 */
import type { WrittenNames } from "../../src/ports/recent-writes.ts";
import {
  type ApplyResult,
  type ChangePage,
  type NamePage,
  type ObjectPage,
  type ObjectStream,
  type PageOptions,
  type Snapshot,
  type Store,
  type StoreCapabilities,
  type StoredObject,
  StoreFailure,
  type StreamPage,
  type WriteBatch,
} from "../../src/ports/store.ts";
import { snapshotOf } from "../support/snapshot-of.ts";
import type { FaultKind, Faults } from "./faults.ts";
import type { SimProcess } from "./process.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";
import type { StoreTruth } from "./store-truth.ts";
import { realThresholds, type Thresholds } from "./thresholds.ts";
import type { Trace } from "./trace.ts";

export interface SimStoreDependencies {
  readonly truth: StoreTruth;
  readonly scheduler: Scheduler;
  readonly process: SimProcess;
  readonly faults: Faults;
  readonly rng: Rng;
  readonly trace: Trace;
  readonly exclusive: boolean;
  /** No write batch overtakes an earlier one on its way to the store. */
  readonly inOrder?: boolean;
  /** While this returns true, every write fails for lack of space. */
  readonly isFull?: (() => boolean) | undefined;
  /** The default is the real ones. */
  readonly thresholds?: Thresholds | undefined;
  /** The name of its user, for the trace. */
  readonly user: string;
  /** Called between the steps of a write; the crash enumeration kills the process here. */
  readonly onPoint: (point: string) => void;
  /** Resolves when the faults stop; hung calls return then. */
  readonly healed: Promise<void>;
}

/** The fault that one write meets, if any; drawn when it is sent. */
type WriteFault =
  | "works"
  | "store-full"
  | "store-unavailable"
  | "store-request-lost"
  | "store-answer-lost"
  | "store-write-late"
  | "store-hang"
  | "store-conflict-retry";

const writeFaults: readonly Exclude<WriteFault, "works">[] = [
  "store-full",
  "store-unavailable",
  "store-request-lost",
  "store-answer-lost",
  "store-write-late",
  "store-hang",
  "store-conflict-retry",
];

/** The faults with which a write certainly has no effect. */
const refusals: readonly WriteFault[] = ["store-full", "store-unavailable", "store-conflict-retry"];

/** Milliseconds after which a call to the store times out. */
const storeTimeoutMs = 3_000;

const noop = (): void => {};

export class SimStore implements Store {
  readonly label = "sim";
  readonly capabilities: StoreCapabilities;
  readonly #deps: SimStoreDependencies;
  readonly #life: number;
  #arrived: Promise<unknown> | undefined;
  /** Calls so far, for the size of a run. */
  calls = 0;
  /** Write batches that are under way, or whose outcome was reported as unknown. */
  unconfirmedWrites = 0;

  constructor(deps: SimStoreDependencies) {
    this.#deps = deps;
    this.#life = deps.process.life;
    const { exclusive } = deps;
    this.capabilities = { exclusive, watch: false };
  }

  async get(name: string): Promise<StoredObject | undefined> {
    this.calls += 1;
    await this.#travel("store-read-slow");
    if (this.#deps.faults.strikes("store-read-unavailable")) throw this.#unavailable(name);
    const object = this.#deps.truth.durable.get(name);
    await this.#travel("store-read-slow");
    return object;
  }

  /** Not a snapshot: each name is read at its own time, as the port allows. */
  async getMany(names: readonly string[]): Promise<readonly (StoredObject | undefined)[]> {
    this.calls += 1;
    await this.#travel("store-read-slow");
    if (this.#deps.faults.strikes("store-read-unavailable")) {
      throw this.#unavailable(names[0] ?? "");
    }
    const objects: (StoredObject | undefined)[] = [];
    for (const name of names) {
      objects.push(this.#deps.truth.durable.get(name));
      if (objects.length < names.length) await this.#travel();
    }
    await this.#travel("store-read-slow");
    return objects;
  }

  async getStream(name: string): Promise<ObjectStream | undefined> {
    this.calls += 1;
    await this.#travel("store-read-slow");
    if (this.#deps.faults.strikes("store-read-unavailable")) throw this.#unavailable(name);
    const bytes = this.#deps.truth.streams.get(name);
    await this.#travel("store-read-slow");
    if (bytes === undefined) return undefined;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield bytes as Uint8Array;
    }
    const body = { [Symbol.asyncIterator]: chunks, close: async () => {} };
    return { size: bytes.length, body };
  }

  async apply(batch: WriteBatch): Promise<ApplyResult> {
    const { batchStepsMax } = this.#deps.thresholds ?? realThresholds;
    if (batch.length > batchStepsMax) this.#deps.truth.onOversized?.(batch.map(({ name }) => name));
    this.calls += 1;
    const addsData = batch.some((step) => step.kind === "put" && step.adds === "data");
    const fault = addsData && this.#deps.truth.hasOnlyReserve ? "store-full" : this.#drawFault();
    if (fault === "store-full") this.#deps.truth.wasFull = true;
    if (fault !== "works") this.#note(`${fault} ${batch[0]?.name ?? ""}`);
    if (!refusals.includes(fault)) this.unconfirmedWrites += 1;
    const way = this.#travel("store-write-slow", "write-sent");
    if (this.#deps.inOrder === true) this.#arrived = Promise.all([this.#arrived, way]).then(noop);
    await (this.#arrived ?? way);
    switch (fault) {
      case "store-full":
        throw new StoreFailure("full", "no space left in the simulated store");
      case "store-unavailable":
        throw this.#unavailable(batch[0]?.name ?? "");
      case "store-conflict-retry":
        return { kind: "conflict", step: 0 };
      case "store-request-lost":
        await this.#silence();
        return { kind: "unknown", cause: new Error("no answer") };
      case "store-answer-lost":
        await this.#perform(batch);
        await this.#silence();
        return { kind: "unknown", cause: new Error("no answer") };
      case "store-write-late":
        this.#landLate(batch);
        await this.#wait(storeTimeoutMs * this.#deps.rng.between(0.01, 1));
        return { kind: "unknown", cause: new Error("no answer yet") };
      case "store-hang":
        if (this.#deps.rng.chance(0.5)) await this.#perform(batch);
        await this.#deps.healed;
        await this.#travel();
        return { kind: "unknown", cause: new Error("no answer for long") };
      default: {
        const result = await this.#perform(batch);
        await this.#travel("store-write-slow", "write-durable");
        this.unconfirmedWrites -= 1;
        return result;
      }
    }
  }

  async putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    this.calls += 1;
    const chunks: Uint8Array[] = [];
    for await (const part of source) {
      signal?.throwIfAborted();
      chunks.push(Uint8Array.prototype.slice.call(part));
      await this.#travel(undefined, "stream-part");
    }
    if (this.#deps.faults.strikes("store-stream-broken")) throw this.#unavailable(name);
    if (this.#deps.truth.hasOnlyReserve) throw new StoreFailure("full", "only the reserve is left");
    const bytes = Buffer.concat(chunks);
    this.#deps.truth.setStream(name, bytes);
    this.#note(`put ${name}`);
    await this.#travel(undefined, "stream-durable");
    return { size: bytes.length };
  }

  async deleteStream(name: string): Promise<void> {
    this.calls += 1;
    await this.#travel(undefined, "delete-sent");
    if (this.#deps.faults.strikes("store-unavailable")) throw this.#unavailable(name);
    this.#deps.truth.setStream(name, undefined);
    this.#note(`deleted ${name}`);
    await this.#travel(undefined, "deleted");
  }

  async list(prefix: string, options: PageOptions): Promise<NamePage> {
    const { objects, more } = await this.#page(prefix, options);
    return { names: objects.map(({ name }) => name), more };
  }

  async scan(prefix: string, options: PageOptions): Promise<ObjectPage> {
    const { objects, more } = await this.#page(prefix, options);
    let bytesLeft = (this.#deps.thresholds ?? realThresholds).scanBytesMax;
    const fitting = objects.filter(({ bytes }, at) => {
      bytesLeft -= bytes.length;
      return at === 0 || bytesLeft >= 0;
    });
    return { objects: fitting, more: more || fitting.length < objects.length };
  }

  async #page(prefix: string, { after, limit }: PageOptions): Promise<ObjectPage> {
    this.calls += 1;
    await this.#travel();
    if (this.#deps.faults.strikes("store-read-unavailable")) throw this.#unavailable(prefix);
    const found = this.#deps.truth
      .objects(prefix)
      .filter(({ name }) => after === undefined || name > after);
    await this.#travel();
    return { objects: found.slice(0, limit), more: found.length > limit };
  }

  async changesSince(cursor: string | undefined, limit: number): Promise<ChangePage> {
    this.calls += 1;
    await this.#travel();
    if (this.#deps.faults.strikes("store-read-unavailable")) throw this.#unavailable("changes");
    const page = this.#deps.truth.changesSince(cursor, limit);
    await this.#travel();
    return page;
  }

  /** Now and then the store cannot tell, as after a commit of 0.3.0. */
  async writtenSince(prefix: string, cursor: number | undefined): Promise<WrittenNames> {
    const { faults, truth, rng } = this.#deps;
    this.calls += 1;
    await this.#travel("store-read-slow");
    if (faults.strikes("store-read-unavailable")) throw this.#unavailable(prefix);
    const written = truth.recent.since(prefix, rng.chance(0.05) ? undefined : cursor);
    await this.#travel("store-read-slow");
    return written;
  }

  async listStreams(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    this.calls += 1;
    await this.#travel();
    if (this.#deps.faults.strikes("store-read-unavailable")) throw this.#unavailable(prefix);
    const found = this.#deps.truth
      .streamNames(prefix)
      .filter((name) => after === undefined || name > after);
    const names = found.slice(0, limit);
    return { names, next: found.length > limit ? names.at(-1) : undefined };
  }

  async snapshot(): Promise<Snapshot> {
    this.calls += 1;
    await this.#travel();
    const { durable, streams } = this.#deps.truth;
    return snapshotOf([...durable], [...streams]);
  }

  async close(): Promise<void> {}

  #drawFault(): WriteFault {
    if (this.#deps.isFull?.() === true) return "store-full";
    for (const fault of writeFaults) if (this.#deps.faults.strikes(fault)) return fault;
    return "works";
  }

  /** Applies the whole batch atomically, then syncs. */
  async #perform(batch: WriteBatch): Promise<ApplyResult> {
    const { truth, exclusive } = this.#deps;
    const result = truth.stage(batch);
    if (result.kind === "conflict") return result;
    for (const [at, { name }] of batch.entries()) {
      this.#note(`wrote ${name} ${result.tags[at] ?? "deleted"}`);
    }
    if (exclusive) await this.#travel(undefined, "write-unsynced");
    truth.sync();
    return result;
  }

  /** The write takes effect some time after its sender got an unknown outcome. */
  #landLate(batch: WriteBatch): void {
    const { scheduler, truth, rng } = this.#deps;
    const { generation } = truth;
    scheduler.after(rng.between(1, storeTimeoutMs * 2), () => {
      if (truth.generation !== generation || truth.stage(batch).kind === "conflict") return;
      truth.sync();
      for (const { name } of batch) this.#note(`late ${name}`);
    });
  }

  /** One trip to or from the store: time passes, and a dead node never resumes. */
  async #travel(slow?: FaultKind, point?: string): Promise<void> {
    const { faults, rng, onPoint } = this.#deps;
    const isSlow = slow !== undefined && faults.strikes(slow);
    await this.#wait(isSlow ? rng.between(50, 2_500) : rng.between(0.05, 1.5));
    if (point === undefined) return;
    onPoint(point);
    // A process that died at this point must not take the next step.
    if (!this.#deps.process.isAlive(this.#life)) await new Promise(() => {});
  }

  /** Waits until the caller's timeout, which is sometimes longer than a lease. */
  #silence(): Promise<void> {
    const { rng } = this.#deps;
    return this.#wait(storeTimeoutMs * (rng.chance(0.4) ? rng.between(0.5, 4) : 0.2));
  }

  #wait(delayMs: number): Promise<void> {
    const { scheduler, process } = this.#deps;
    return new Promise((resolve) => {
      scheduler.after(delayMs, () => process.deliver(this.#life, resolve));
    });
  }

  #unavailable(name: string): StoreFailure {
    return new StoreFailure("unavailable", `${name}: the simulated store does not respond`);
  }

  #note(text: string): void {
    this.#deps.trace.note(this.#deps.scheduler.now, `${this.#deps.user} store ${text}`);
  }
}
