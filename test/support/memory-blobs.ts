import type {
  BlobBody,
  BlobPage,
  Blobs,
  ByteRange,
  Created,
  Got,
} from "../../src/features/shared-log/storage/blobs/blobs.ts";

/** Blobs in a map: the reference for the other adapters. Any number of logs may share it. */
export class MemoryBlobs implements Blobs {
  readonly label = "mem://log";
  readonly objects = new Map<string, { readonly bytes: Buffer; readonly written: number }>();
  readonly #nowMs: () => number;

  /** @param nowMs the store's clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  async create(name: string, body: BlobBody, signal?: AbortSignal): Promise<Created> {
    if (signal?.aborted) return { made: false, why: "the request was aborted" };
    const chunks: Uint8Array[] = [];
    if (body instanceof Uint8Array) chunks.push(body);
    else for await (const chunk of body.open()) chunks.push(Buffer.from(chunk));
    if (this.objects.has(name)) return { made: false, why: "the name is taken" };
    const at = this.#nowMs();
    this.objects.set(name, { bytes: Buffer.concat(chunks), written: at });
    return { made: true, at };
  }

  async get(name: string, range?: ByteRange, signal?: AbortSignal): Promise<Got> {
    signal?.throwIfAborted();
    const at = this.#nowMs();
    const found = this.objects.get(name);
    if (found === undefined) return { at, blob: undefined };
    const { bytes, written } = found;
    const { from, length } = range ?? { from: 0, length: bytes.length };
    const part = Buffer.from(bytes.subarray(from, from + length));
    return { at, blob: { bytes: part, size: bytes.length, written } };
  }

  async list(prefix: string, _next?: string, signal?: AbortSignal): Promise<BlobPage> {
    signal?.throwIfAborted();
    const blobs = [...this.objects]
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, { written }]) => ({ name, written }));
    return { at: this.#nowMs(), blobs, next: undefined };
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    for (const name of names) this.objects.delete(name);
  }

  async close(): Promise<void> {}
}
