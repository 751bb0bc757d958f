import {
  type ApplyResult,
  type BodyStream,
  type ChangePage,
  changesPrefix,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type ObjectStream,
  type PageOptions,
  type Plan,
  type Snapshot,
  type Step,
  type Store,
  type StoreCapabilities,
  type StoredObject,
  StoreFailure,
  type StreamPage,
  type VersionTag,
} from "../../engine/ports/store.ts";
import { firstFailingStep } from "../check-plan.ts";
import { changePage, scanPage, sequenceOf } from "../pages.ts";
import { OrderedNames } from "./ordered-names.ts";

/** The data of a memory store. Several stores can share it, like servers on one remote store. */
export class MemoryBackend {
  readonly objects: Map<string, StoredObject>;
  /** Names of `objects` in byte order. */
  readonly names: OrderedNames;
  readonly streams: Map<string, readonly Uint8Array[]>;
  /** The last sequence of each name under `changesPrefix`, oldest first. */
  readonly changes = new Map<string, number>();
  sequence = 0;

  /** Starts empty or as a copy of `other`; the bytes are immutable and therefore shared. */
  constructor(other?: MemoryBackend) {
    this.objects = new Map(other?.objects);
    this.names = new OrderedNames(other?.names);
    this.streams = new Map(other?.streams);
  }
}

/**
 * The store in memory: the reference for the conformance suite. Lost when the process ends.
 * With a shared backend it behaves like a remote store: others may write, nothing may be cached.
 */
export class MemoryStore implements Store {
  readonly label = "mem://";
  readonly capabilities: StoreCapabilities;
  readonly #backend: MemoryBackend;
  #closed = false;

  constructor(options: { readonly backend?: MemoryBackend } = {}) {
    this.#backend = options.backend ?? new MemoryBackend();
    const exclusive = options.backend === undefined;
    this.capabilities = { exclusive, watch: false };
  }

  async get(name: string, signal?: AbortSignal): Promise<StoredObject | undefined> {
    this.#refuseWhenClosed();
    signal?.throwIfAborted();
    return this.#backend.objects.get(name);
  }

  async getMany(
    names: readonly string[],
    signal?: AbortSignal,
  ): Promise<readonly (StoredObject | undefined)[]> {
    this.#refuseWhenClosed();
    signal?.throwIfAborted();
    return names.map((name) => this.#backend.objects.get(name));
  }

  async getStream(name: string): Promise<ObjectStream | undefined> {
    this.#refuseWhenClosed();
    const chunks = this.#backend.streams.get(name);
    if (chunks === undefined) return undefined;
    return { size: totalLength(chunks), body: bodyOf(chunks) };
  }

  async apply(plan: Plan): Promise<ApplyResult> {
    this.#refuseWhenClosed();
    const step = firstFailingStep(plan, (name) => this.#backend.objects.get(name)?.tag);
    if (step !== -1) return { kind: "conflict", step };
    return { kind: "applied", tags: plan.map((one) => this.#perform(one)) };
  }

  #perform(step: Step): VersionTag | undefined {
    if (step.kind === "delete") {
      if (this.#backend.objects.delete(step.name)) this.#backend.names.delete(step.name);
      return undefined;
    }
    this.#backend.sequence += 1;
    const tag = String(this.#backend.sequence) as VersionTag;
    if (!this.#backend.objects.has(step.name)) this.#backend.names.add(step.name);
    this.#backend.objects.set(step.name, { bytes: step.bytes, tag });
    if (step.name.startsWith(changesPrefix)) {
      this.#backend.changes.delete(step.name);
      this.#backend.changes.set(step.name, this.#backend.sequence);
    }
    return tag;
  }

  async putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    this.#refuseWhenClosed();
    const chunks: Uint8Array[] = [];
    for await (const chunk of source) {
      signal?.throwIfAborted();
      // The source may use its buffer again.
      chunks.push(Uint8Array.prototype.slice.call(chunk));
    }
    signal?.throwIfAborted();
    this.#backend.streams.set(name, chunks);
    return { size: totalLength(chunks) };
  }

  async deleteStream(name: string): Promise<void> {
    this.#refuseWhenClosed();
    this.#backend.streams.delete(name);
  }

  async list(prefix: string, options: PageOptions): Promise<NamePage> {
    this.#refuseWhenClosed();
    return this.#backend.names.page(prefix, options);
  }

  async scan(prefix: string, options: PageOptions): Promise<ObjectPage> {
    this.#refuseWhenClosed();
    const { names, more } = this.#backend.names.page(prefix, options);
    const objects = names.flatMap((name) => {
      const object = this.#backend.objects.get(name);
      return object === undefined ? [] : [{ name, ...object }];
    });
    return scanPage(objects, options.limit, more);
  }

  async changesSince(cursor: string | undefined, limit: number): Promise<ChangePage> {
    this.#refuseWhenClosed();
    const { changes, sequence } = this.#backend;
    const since = sequenceOf(cursor, sequence, this.label);
    const found: NamedObject[] = [];
    for (const [name, changed] of changes) {
      const object = changed > since ? this.#backend.objects.get(name) : undefined;
      if (object !== undefined) found.push({ name, ...object });
      if (found.length > limit) break;
    }
    return changePage(scanPage(found, limit), sequence);
  }

  async listStreams(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    this.#refuseWhenClosed();
    const names = [...this.#backend.streams.keys()]
      .filter((name) => name.startsWith(prefix) && (after === undefined || name > after))
      .sort();
    const page = names.slice(0, limit);
    return { names: page, next: names.length > limit ? page.at(-1) : undefined };
  }

  async snapshot(): Promise<Snapshot> {
    this.#refuseWhenClosed();
    return new MemoryStore({ backend: new MemoryBackend(this.#backend) });
  }

  async close(): Promise<void> {
    this.#closed = true;
  }

  #refuseWhenClosed(): void {
    if (this.#closed) throw new StoreFailure("closed", "mem:// was closed");
  }
}

function totalLength(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, chunk) => sum + chunk.length, 0);
}

function bodyOf(chunks: readonly Uint8Array[]): BodyStream {
  async function* iterate(): AsyncGenerator<Uint8Array> {
    yield* chunks;
  }
  return { [Symbol.asyncIterator]: iterate, close: async () => {} };
}
