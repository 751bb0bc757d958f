/**
 * The large bodies of a shared log. Internal records say which objects hold the parts of each body,
 * so that finding and listing bodies needs no request. These records are deferred writes: the next
 * frame carries them.
 *
 * Deleting a body writes a tombstone. Its parts are deleted only after the retention time, because
 * other nodes may still be reading them. A node that reads a tombstone for its own unrecorded
 * upload ends its handle: its next batch might refer to a body that is gone.
 */
import {
  listLimitMax,
  type NamedObject,
  type ObjectStream,
  type PageOptions,
  StoreFailure,
  type StreamPage,
} from "../../../../ports/store.ts";
import { malformedError } from "../../../../storage/common/entry-frame.ts";
import {
  type BodyParts,
  contentPrefix,
  partCountOf,
  partName,
  readParts,
  writeParts,
} from "./body-parts.ts";
import type { LogFrame } from "./log-frame.ts";
import type { LogHandle } from "./log-handle.ts";
import { hasShape, isAmount, isText, jsonIn, numberedName, type Shape } from "./log-objects.ts";
import type { LogWriter } from "./log-writer.ts";
import { bufferBytesMaxDefault, type UploadMemory } from "./part-buffer.ts";
import type { RecordsSnapshot } from "./replica.ts";

/** The prefix of internal records. It is the last Unicode character, so they sort last. */
export const internalPrefix = "\u{10ffff}";
/** `<name>`: its parts. */
const bodyPrefix = `${internalPrefix}body/`;
/** `<time>/<id>`: a tombstone, with the number of parts to delete. */
const tombstonePrefix = `${internalPrefix}forgotten/`;
/** When all parts were last listed, to find orphans. */
const sweptName = `${internalPrefix}swept`;

/** More deferred writes than this get a frame of their own. */
const deferredWritesMax = 256;

const isSize = (value: unknown): boolean => isAmount(value) && value !== 0;

const partsShape: Shape<BodyParts> = {
  id: isText,
  size: isAmount,
  partBytes: isSize,
  pieceBytes: isSize,
  sums: Array.isArray,
};

export class LogBodies {
  readonly #writer: LogWriter;
  readonly #handle: LogHandle;
  readonly #deferredWrites: Map<string, Uint8Array | undefined>;
  /** Ids of uploads that are still running. */
  readonly #uploading = new Set<string>();
  /** Ids of uploads that no record seems to refer to, with the number of their parts. */
  readonly #orphans = new Map<string, number>();
  /** Since when each reader in this process has been reading. */
  readonly #readers = new Set<{ readonly sinceMs: number }>();
  readonly #memory: UploadMemory;
  #hasUploaded = false;

  constructor(writer: LogWriter) {
    this.#writer = writer;
    this.#handle = writer.handle;
    this.#deferredWrites = writer.queue.deferredWrites;
    const { bufferBytesMax = bufferBytesMaxDefault } = writer.handle.node.requests.ports;
    this.#memory = { freeBytes: bufferBytesMax };
    writer.handle.maySkip = () => this.#maySkip();
  }

  async write(name: string, source: AsyncIterable<Uint8Array>, outer?: AbortSignal) {
    const { node, ended } = this.#handle;
    const id = node.requests.ports.random.uuid();
    const signal = outer === undefined ? ended : AbortSignal.any([outer, ended]);
    let count = 0;
    const onPart = (): void => {
      count += 1;
    };
    this.#hasUploaded = true;
    this.#uploading.add(id);
    try {
      const upload = { id, signal, onPart, memory: this.#memory };
      const parts = await writeParts(node.requests, upload, source);
      ended.throwIfAborted();
      this.#handle.failover.noteUploaded(partNames(id, count));
      this.#deferredWrites.set(bodyPrefix + name, json(parts));
      await this.#limitDeferredWrites();
      return { size: parts.size };
    } catch (error) {
      // An ended handle writes no more frames; the next search for orphans finds the parts.
      if (ended.aborted) throw error;
      if (this.#partsOf(name)?.id === id) this.#deferredWrites.set(bodyPrefix + name, undefined);
      // Nobody can be reading parts that no record refers to. The tombstone has them deleted again
      // later, in case this fails or a part in flight lands afterwards.
      else void node.requests.delete(partNames(id, count), ended).catch(() => {});
      this.#addTombstone(id, count);
      throw error;
    } finally {
      this.#uploading.delete(id);
    }
  }

  /** Opens a body as it is now, or as it was in `snapshot`. */
  read(name: string, snapshot?: RecordsSnapshot): ObjectStream | undefined {
    const parts = snapshot
      ? this.#decodeParts(snapshot.get(bodyPrefix + name)?.bytes)
      : this.#partsOf(name);
    if (parts === undefined) return undefined;
    return {
      size: parts.size,
      body: readParts(this.#handle.node.requests, parts, this.addReader()),
    };
  }

  /**
   * Until the result is called, this node keeps the parts of all bodies that are deleted from now
   * on.
   */
  addReader(): () => void {
    const reader = { sinceMs: this.#handle.node.requests.clock.wallMs() };
    this.#readers.add(reader);
    return () => void this.#readers.delete(reader);
  }

  async delete(name: string): Promise<void> {
    const parts = this.#partsOf(name);
    if (parts === undefined) return;
    this.#deferredWrites.set(bodyPrefix + name, undefined);
    this.#addTombstone(parts.id, partCountOf(parts));
    await this.#limitDeferredWrites();
  }

  async list(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    await this.flush();
    const page = { after: after === undefined ? undefined : bodyPrefix + after, limit };
    const found = this.#handle.node.replica.list(bodyPrefix + prefix, page);
    const names = found.names.map((name) => name.slice(bodyPrefix.length));
    return { names, next: found.more ? names.at(-1) : undefined };
  }

  /** Resolves when the replica knows of all that was written and deleted. */
  async flush(): Promise<void> {
    if (this.#deferredWrites.size > 0) await this.#writer.flush();
  }

  /** To be called with each frame of another writer. */
  onForeignFrame({ kind, entries }: LogFrame): void {
    // An owner's sweep deletes bodies that no record refers to, and so perhaps this node's uploads.
    if (kind === "claim" && this.#hasUploaded)
      this.#endHandle("a server has owned the store meanwhile");
    for (const { name, bytes } of entries) {
      if (bytes === undefined || !name.startsWith(internalPrefix)) continue;
      if (name.startsWith(bodyPrefix)) this.#cancelTombstone(this.#decodeParts(bytes)?.id ?? "");
      else if (name.startsWith(tombstonePrefix) && this.#unrecordedUploads().has(idIn(name))) {
        this.#endHandle("an upload took so long that it was given up");
      }
    }
  }

  /** Deletes the parts whose tombstones have outlived the retention time. @throws StoreFailure */
  async collectGarbage(signal: AbortSignal): Promise<void> {
    const { requests, replica } = this.#handle.node;
    const { keepMs, contentSweepEveryMs } = requests.ports.times;
    const nowMs = requests.clock.wallMs();
    const since = [nowMs, ...[...this.#readers].map(({ sinceMs }) => sinceMs)];
    const until = numberedName(tombstonePrefix, since.reduce((a, b) => Math.min(a, b)) - keepMs);
    for (const page of this.#pages(tombstonePrefix)) {
      const due = page.filter(({ name }) => name < until);
      const names = due.flatMap(({ name, bytes }) =>
        partNames(idIn(name), this.#decodeNumber(bytes)),
      );
      await requests.delete(names, signal);
      for (const { name } of due) this.#deferredWrites.set(name, undefined);
      await this.#limitDeferredWrites();
      if (due.length < page.length) break;
    }
    const sweptMs = this.#decodeNumber(replica.get(sweptName)?.bytes) ?? 0;
    if (nowMs - sweptMs < contentSweepEveryMs) return;
    await this.#markOrphans(signal).finally(() => this.#orphans.clear());
    this.#deferredWrites.set(sweptName, json(nowMs));
  }

  /**
   * Writes tombstones for old parts that no record refers to: those of uploads whose process died.
   */
  async #markOrphans(signal: AbortSignal): Promise<void> {
    const { requests } = this.#handle.node;
    const young = new Set<string>();
    for await (const { at, blobs } of requests.pages(contentPrefix, { signal })) {
      for (const { name, written } of blobs) {
        const [, id, part] = /^content\/([0-9a-f-]+)\/(\d{1,6})$/.exec(name) ?? [];
        if (id === undefined) continue;
        if (at - written <= requests.ports.times.keepMs) young.add(id);
        this.#orphans.set(id, Math.max(this.#orphans.get(id) ?? 0, Number(part) + 1));
      }
    }
    for (const id of [...young, ...this.#unrecordedUploads()]) this.#orphans.delete(id);
    for (const page of this.#orphans.size === 0 ? [] : this.#pages(bodyPrefix)) {
      for (const { bytes } of page) this.#orphans.delete(this.#decodeParts(bytes)?.id ?? "");
      // Yields to other calls. `onForeignFrame` handles what other nodes write meanwhile.
      await requests.ports.pause(0, signal);
    }
    for (const [id, count] of this.#orphans) this.#addTombstone(id, count);
  }

  /**
   * Among the frames that are left out may be a claim, which ends a handle that has uploaded. That
   * would break the transfers that are under way, so their handle reads the frames.
   */
  #maySkip(): boolean {
    if (!this.#hasUploaded) return true;
    if (this.#unrecordedUploads().size === 0 && this.#readers.size === 0) {
      this.#endHandle("this process is far behind");
    }
    return false;
  }

  /** Another node has recorded this upload after all, before this node's tombstone was written. */
  #cancelTombstone(id: string): void {
    this.#orphans.delete(id);
    for (const name of this.#deferredWrites.keys()) {
      if (name.startsWith(tombstonePrefix) && idIn(name) === id) this.#deferredWrites.delete(name);
    }
  }

  /** Ids of this node's uploads whose records are not in the log yet. */
  #unrecordedUploads(): Set<string> {
    const ids = new Set(this.#uploading);
    for (const [name, bytes] of this.#deferredWrites) {
      if (name.startsWith(bodyPrefix)) ids.add(this.#decodeParts(bytes)?.id ?? "");
    }
    return ids;
  }

  #addTombstone(id: string, count: number): void {
    if (count === 0) return;
    const nowMs = this.#handle.node.requests.clock.wallMs();
    this.#deferredWrites.set(`${numberedName(tombstonePrefix, nowMs)}/${id}`, json(count));
  }

  #partsOf(name: string): BodyParts | undefined {
    const internalName = bodyPrefix + name;
    const { replica } = this.#handle.node;
    return this.#decodeParts(
      this.#deferredWrites.has(internalName)
        ? this.#deferredWrites.get(internalName)
        : replica.get(internalName)?.bytes,
    );
  }

  #decodeParts(bytes: Uint8Array | undefined): BodyParts | undefined {
    return this.#decode(bytes, (value) => hasShape(value, partsShape));
  }

  #decodeNumber(bytes: Uint8Array | undefined): number | undefined {
    return this.#decode(bytes, isAmount);
  }

  #decode<Value>(bytes: Uint8Array | undefined, test: (value: unknown) => boolean) {
    const value = bytes && jsonIn(bytes);
    if (bytes === undefined || test(value)) return value as Value | undefined;
    throw malformedError(`the record of a large body in ${this.#handle.label}`);
  }

  *#pages(prefix: string): Generator<readonly NamedObject[]> {
    for (let after: string | undefined, more = true; more;) {
      this.#handle.ended.throwIfAborted();
      const page = this.#handle.node.replica.scan(prefix, { after, limit: listLimitMax });
      yield page.objects;
      after = page.objects.at(-1)?.name;
      more = page.more;
    }
  }

  async #limitDeferredWrites(): Promise<void> {
    if (this.#deferredWrites.size > deferredWritesMax) await this.#writer.flush();
  }

  #endHandle(why: string): void {
    this.#handle.end(new StoreFailure("outdated", `${this.#handle.label}: ${why}`));
  }
}

function partNames(id: string, count = 0): string[] {
  return Array.from({ length: count }, (_, part) => partName(id, part));
}

function idIn(tombstoneName: string): string {
  return tombstoneName.slice(tombstoneName.lastIndexOf("/") + 1);
}

function json(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}
