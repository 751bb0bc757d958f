import type {
  ApplyResult,
  NamedPrecondition,
  NamePage,
  ObjectPage,
  ObjectStream,
  PageOptions,
  Snapshot,
  Store,
  StoreCapabilities,
  StoredObject,
  StoreFailure,
  StreamPage,
  VersionTag,
  WriteBatch,
} from "../../src/ports/store.ts";
import { snapshotOf } from "./snapshot-of.ts";

/** What the next `apply` does instead of simply working. */
export type Script =
  | { readonly kind: "work" }
  /** Takes effect, but reports an unknown outcome. */
  | { readonly kind: "lose-response" }
  /** Takes no effect, and reports an unknown outcome. */
  | { readonly kind: "lose-request" }
  /** Takes effect only after the next `apply` has begun. */
  | { readonly kind: "land-late" }
  /** Somebody else writes first. */
  | { readonly kind: "after"; readonly rival: () => Promise<unknown> }
  /** Says that a condition did not hold, although all do. */
  | { readonly kind: "conflict" }
  /** Waits until the promise resolves, then works or follows the nested script. */
  | { readonly kind: "wait"; readonly until: Promise<unknown>; readonly next?: Script }
  /** Takes effect at once, but returns only when the promise resolves. */
  | { readonly kind: "respond-late"; readonly until: Promise<unknown>; readonly isLost: boolean }
  | { readonly kind: "fail"; readonly failure: StoreFailure };

/** A memory store whose writes can be scripted one by one. */
export class ScriptedStore implements Store {
  readonly label = "scripted";
  readonly capabilities: StoreCapabilities;
  readonly objects = new Map<string, StoredObject>();
  readonly streams = new Map<string, Uint8Array>();
  readonly scripts: Script[] = [];
  /** What every read fails with; undefined: none does. */
  readFailure: StoreFailure | undefined;
  applies = 0;
  gets = 0;
  #sequence = 0;
  #late: WriteBatch | undefined;

  constructor(capabilities: Partial<StoreCapabilities> = {}) {
    this.capabilities = {
      exclusive: true,
      watch: false,
      ...capabilities,
    };
  }

  async get(name: string): Promise<StoredObject | undefined> {
    this.gets += 1;
    if (this.readFailure !== undefined) throw this.readFailure;
    return this.objects.get(name);
  }

  async getMany(names: readonly string[]): Promise<readonly (StoredObject | undefined)[]> {
    this.gets += 1;
    return names.map((name) => this.objects.get(name));
  }

  async getStream(name: string): Promise<ObjectStream | undefined> {
    const bytes = this.streams.get(name);
    if (bytes === undefined) return undefined;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield bytes as Uint8Array;
    }
    const body = { [Symbol.asyncIterator]: chunks, close: async () => {} };
    return { size: bytes.length, body };
  }

  async apply(batch: WriteBatch): Promise<ApplyResult> {
    this.applies += 1;
    const late = this.#late;
    this.#late = undefined;
    if (late !== undefined) this.#perform(late);
    return this.#follow(this.scripts.shift() ?? { kind: "work" }, batch);
  }

  async #follow(script: Script, batch: WriteBatch): Promise<ApplyResult> {
    switch (script.kind) {
      case "lose-response":
        this.#perform(batch);
        return { kind: "unknown", cause: new Error("answer lost") };
      case "lose-request":
        return { kind: "unknown", cause: new Error("request lost") };
      case "land-late":
        this.#late = batch;
        return { kind: "unknown", cause: new Error("no answer yet") };
      case "after":
        await script.rival();
        return this.#perform(batch);
      case "conflict":
        return { kind: "conflict", step: 0 };
      case "wait":
        await script.until;
        return this.#follow(script.next ?? { kind: "work" }, batch);
      case "respond-late": {
        const result = this.#perform(batch);
        await script.until;
        return script.isLost ? { kind: "unknown", cause: new Error("answer lost") } : result;
      }
      case "fail":
        throw script.failure;
      default:
        return this.#perform(batch);
    }
  }

  #perform(batch: WriteBatch): ApplyResult {
    const holds = ({ name, when }: NamedPrecondition): boolean => {
      const tag = this.objects.get(name)?.tag;
      return when.kind === "any" || (when.kind === "absent" ? tag === undefined : tag === when.tag);
    };
    const step = batch.findIndex((one) => !holds(one) || !holds(one.dependsOn ?? one));
    if (step !== -1) return { kind: "conflict", step };
    const tags = batch.map((step) => {
      if (step.kind === "delete") {
        this.objects.delete(step.name);
        return undefined;
      }
      this.#sequence += 1;
      const tag = String(this.#sequence) as VersionTag;
      this.objects.set(step.name, { bytes: step.bytes, tag });
      return tag;
    });
    return { kind: "applied", tags };
  }

  snapshot(): Promise<Snapshot> {
    return snapshotOf([...this.objects], [...this.streams]);
  }

  async putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    const parts: Uint8Array[] = [];
    for await (const chunk of source) {
      signal?.throwIfAborted();
      parts.push(Uint8Array.prototype.slice.call(chunk));
    }
    const bytes = Buffer.concat(parts);
    this.streams.set(name, bytes);
    return { size: bytes.length };
  }

  async deleteStream(name: string): Promise<void> {
    this.streams.delete(name);
  }

  async list(prefix: string, options: PageOptions): Promise<NamePage> {
    const { objects, more } = await this.scan(prefix, options);
    return { names: objects.map(({ name }) => name), more };
  }

  async scan(prefix: string, { after, limit }: PageOptions): Promise<ObjectPage> {
    const objects = [...this.objects]
      .map(([name, object]) => ({ name, ...object }))
      .filter(({ name }) => name.startsWith(prefix) && (after === undefined || name > after))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    return { objects: objects.slice(0, limit), more: objects.length > limit };
  }

  async listStreams(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    const found = [...this.streams.keys()]
      .filter((name) => name.startsWith(prefix) && (after === undefined || name > after))
      .sort();
    const names = found.slice(0, limit);
    return { names, next: found.length > limit ? names.at(-1) : undefined };
  }

  async close(): Promise<void> {}
}
