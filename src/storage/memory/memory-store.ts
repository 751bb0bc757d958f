import type { WrittenNames } from "../../ports/recent-writes.ts";
import type {
  ApplyResult,
  BatchStep,
  ObjectStream,
  PageOptions,
  Snapshot,
  Store,
  StoreCapabilities,
  StreamPage,
  VersionTag,
  WriteBatch,
} from "../../ports/store.ts";
import { tagAfter } from "../common/entry-frame.ts";
import { RecentNames } from "../common/recent-names.ts";
import { firstFailingStep, RecordStore, type Records, streamOf } from "../common/record-store.ts";
import { MemoryRecords } from "./memory-records.ts";

/** The data of a memory store. Several stores can share it, like servers on one remote store. */
export class MemoryBackend extends MemoryRecords {
  readonly streams: Map<string, readonly Uint8Array[]>;
  readonly recent = new RecentNames();

  constructor(other?: MemoryBackend) {
    super("mem://", other);
    this.streams = new Map(other?.streams);
  }
}

/**
 * The store in memory: the reference for the conformance suite. Lost when the process ends.
 * With a shared backend it behaves like a remote store: others may write, nothing may be cached.
 */
export class MemoryStore extends RecordStore implements Store {
  readonly capabilities: StoreCapabilities;
  readonly #backend: MemoryBackend;

  constructor(options: { readonly backend?: MemoryBackend } = {}) {
    super("mem://");
    this.#backend = options.backend ?? new MemoryBackend();
    const exclusive = options.backend === undefined;
    this.capabilities = { exclusive, watch: false };
  }

  async getStream(name: string): Promise<ObjectStream | undefined> {
    this.refuseWhenClosed();
    const chunks = this.#backend.streams.get(name);
    // The chunks of a stream belong to its reader.
    return chunks && streamOf(chunks.map((chunk) => Buffer.from(chunk)));
  }

  async apply(batch: WriteBatch): Promise<ApplyResult> {
    this.refuseWhenClosed();
    const step = firstFailingStep(batch, (name) => this.#backend.objects.get(name)?.tag);
    if (step !== -1) return { kind: "conflict", step };
    return { kind: "applied", tags: batch.map((one) => this.#perform(one)) };
  }

  #perform(step: BatchStep): VersionTag | undefined {
    // Copied, or one small record would keep all others of its buffer in memory.
    const bytes = step.kind === "put" ? Uint8Array.prototype.slice.call(step.bytes) : undefined;
    const entry = { name: step.name, bytes, seq: this.#backend.sequence + (bytes ? 1 : 0) };
    this.#backend.write(entry);
    this.#backend.recent.add(step.name);
    return tagAfter(entry);
  }

  writtenSince(prefix: string, cursor: number | undefined): Promise<WrittenNames> {
    return this.readIfOpen(() => this.#backend.recent.since(prefix, cursor));
  }

  async putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    this.refuseWhenClosed();
    const chunks: Uint8Array[] = [];
    for await (const chunk of source) {
      signal?.throwIfAborted();
      // The source may use its buffer again.
      chunks.push(Uint8Array.prototype.slice.call(chunk));
    }
    signal?.throwIfAborted();
    this.#backend.streams.set(name, chunks);
    return { size: streamOf(chunks).size };
  }

  async deleteStream(name: string): Promise<void> {
    this.refuseWhenClosed();
    this.#backend.streams.delete(name);
  }

  async listStreams(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    this.refuseWhenClosed();
    const names = [...this.#backend.streams.keys()]
      .filter((name) => name.startsWith(prefix) && (after === undefined || name > after))
      .sort();
    const page = names.slice(0, limit);
    return { names: page, next: names.length > limit ? page.at(-1) : undefined };
  }

  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    return new MemoryStore({ backend: new MemoryBackend(this.#backend) });
  }

  protected read<T>(use: (records: Records) => T): T {
    return use(this.#backend);
  }

  protected async finish(): Promise<void> {}
}
