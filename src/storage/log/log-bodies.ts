/**
 * The large bodies of a log. Records of the log's own say which parts hold which body, so that
 * looking one up and listing them needs no request. They ride on the next frame.
 *
 * Parts of a complete body are deleted only after a frame has forgotten them, and the keep time has
 * passed: others may still be reading. A node that reads such a frame about its own upload stops,
 * because its next plan might name a body that is gone.
 */
import {
  listLimitMax,
  type NamedObject,
  type ObjectStream,
  type PageOptions,
  StoreFailure,
  type StreamPage,
} from "../../engine/ports/store.ts";
import { malformed } from "../common/entry-frame.ts";
import {
  type BodyParts,
  contentPrefix,
  countOfParts,
  partName,
  readParts,
  writeParts,
} from "./body-parts.ts";
import type { LogFrame } from "./log-frame.ts";
import type { LogLine } from "./log-handle.ts";
import { fits, isAmount, isText, jsonIn, numberedName, type Shape } from "./log-objects.ts";
import type { LogWriter } from "./log-writer.ts";
import { bufferBytesMaxDefault, type UploadMemory } from "./part-buffer.ts";
import type { StillRecords } from "./replica.ts";

/** Begins the names of the log's own records. It is the last character, so they sort last. */
export const ownPrefix = "\u{10ffff}";
/** `<name>`: its parts. */
const bodyPrefix = `${ownPrefix}body/`;
/** `<time>/<id>`: the number of parts to delete. */
const forgottenPrefix = `${ownPrefix}forgotten/`;
/** When all content was last listed. */
const sweptName = `${ownPrefix}swept`;

/** More riders than this get a frame of their own. */
const ridersMax = 256;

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
  readonly #line: LogLine;
  readonly #riders: Map<string, Uint8Array | undefined>;
  /** Ids of uploads that are still running. */
  readonly #uploading = new Set<string>();
  /** Ids that no record seems to name, with the number of their parts. */
  readonly #strays = new Map<string, number>();
  /** Since when each reader in this process has been reading. */
  readonly #readers = new Set<{ readonly sinceMs: number }>();
  readonly #memory: UploadMemory;
  #hasUploaded = false;

  constructor(writer: LogWriter) {
    this.#writer = writer;
    this.#line = writer.line;
    this.#riders = writer.queue.riders;
    const { bufferBytesMax = bufferBytesMaxDefault } = writer.line.node.requests.ports;
    this.#memory = { freeBytes: bufferBytesMax };
  }

  async write(name: string, source: AsyncIterable<Uint8Array>, outer?: AbortSignal) {
    const { node, ended } = this.#line;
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
      this.#riders.set(bodyPrefix + name, json(parts));
      await this.#limitRiders();
      return { size: parts.size };
    } catch (error) {
      // Nothing rides on an ended line; the next sweep finds the parts.
      if (ended.aborted) throw error;
      if (this.#partsOf(name)?.id === id) this.#riders.set(bodyPrefix + name, undefined);
      // Nobody can be reading parts that no record has named. Clean-up repeats this, in case it
      // fails or a part that was on its way arrives later.
      else void node.requests.delete(partNames(id, count), ended).catch(() => {});
      this.#forget(id, count);
      throw error;
    } finally {
      this.#uploading.delete(id);
    }
  }

  /** Opens a body as it is now, or as it was in `still`. */
  read(name: string, still?: StillRecords): ObjectStream | undefined {
    const parts = still ? this.#parts(still.get(bodyPrefix + name)?.bytes) : this.#partsOf(name);
    if (parts === undefined) return undefined;
    return { size: parts.size, body: readParts(this.#line.node.requests, parts, this.hold()) };
  }

  /** Until the result is called, this node deletes no parts of what is deleted from now on. */
  hold(): () => void {
    const reader = { sinceMs: this.#line.node.requests.clock.wallMs() };
    this.#readers.add(reader);
    return () => void this.#readers.delete(reader);
  }

  async delete(name: string): Promise<void> {
    const parts = this.#partsOf(name);
    if (parts === undefined) return;
    this.#riders.set(bodyPrefix + name, undefined);
    this.#forget(parts.id, countOfParts(parts));
    await this.#limitRiders();
  }

  async list(prefix: string, { after, limit }: PageOptions): Promise<StreamPage> {
    await this.settle();
    const page = { after: after === undefined ? undefined : bodyPrefix + after, limit };
    const found = this.#line.node.replica.list(bodyPrefix + prefix, page);
    const names = found.names.map((name) => name.slice(bodyPrefix.length));
    return { names, next: found.more ? names.at(-1) : undefined };
  }

  /** Resolves when the replica knows of all that was written and deleted. */
  async settle(): Promise<void> {
    if (this.#riders.size > 0) await this.#writer.flush();
  }

  /** To be called with each frame of somebody else. */
  heard({ kind, entries }: LogFrame): void {
    // An owner sweeps bodies that no record names yet.
    if (kind === "claim" && this.#hasUploaded) this.#stop("a server has owned the store meanwhile");
    for (const { name, bytes } of entries) {
      if (bytes === undefined || !name.startsWith(ownPrefix)) continue;
      if (name.startsWith(bodyPrefix)) this.#keep(this.#parts(bytes)?.id ?? "");
      else if (name.startsWith(forgottenPrefix) && this.#unnamed().has(idIn(name))) {
        this.#stop("an upload took so long that it was given up");
      }
    }
  }

  /** Deletes the parts that were forgotten long enough ago. @throws StoreFailure */
  async cleanUp(signal: AbortSignal): Promise<void> {
    const { requests, replica } = this.#line.node;
    const { keepMs, contentSweepEveryMs } = requests.ports.times;
    const nowMs = requests.clock.wallMs();
    const since = [nowMs, ...[...this.#readers].map(({ sinceMs }) => sinceMs)];
    const until = numberedName(forgottenPrefix, since.reduce((a, b) => Math.min(a, b)) - keepMs);
    for (const page of this.#pages(forgottenPrefix)) {
      const due = page.filter(({ name }) => name < until);
      const names = due.flatMap(({ name, bytes }) => partNames(idIn(name), this.#count(bytes)));
      await requests.delete(names, signal);
      for (const { name } of due) this.#riders.set(name, undefined);
      await this.#limitRiders();
      if (due.length < page.length) break;
    }
    const sweptMs = this.#count(replica.get(sweptName)?.bytes) ?? 0;
    if (nowMs - sweptMs < contentSweepEveryMs) return;
    await this.#forgetStrays(signal).finally(() => this.#strays.clear());
    this.#riders.set(sweptName, json(nowMs));
  }

  /** Forgets old parts that no record names: those of uploads whose process died. */
  async #forgetStrays(signal: AbortSignal): Promise<void> {
    const { requests } = this.#line.node;
    const young = new Set<string>();
    for await (const { at, blobs } of requests.pages(contentPrefix, { signal })) {
      for (const { name, written } of blobs) {
        const [, id, part] = /^content\/([0-9a-f-]+)\/(\d{1,6})$/.exec(name) ?? [];
        if (id === undefined) continue;
        if (at - written <= requests.ports.times.keepMs) young.add(id);
        this.#strays.set(id, Math.max(this.#strays.get(id) ?? 0, Number(part) + 1));
      }
    }
    for (const id of [...young, ...this.#unnamed()]) this.#strays.delete(id);
    for (const page of this.#strays.size === 0 ? [] : this.#pages(bodyPrefix)) {
      for (const { bytes } of page) this.#strays.delete(this.#parts(bytes)?.id ?? "");
      // Lets requests through; `heard` covers what others write meanwhile.
      await requests.ports.pause(0, signal);
    }
    for (const [id, count] of this.#strays) this.#forget(id, count);
  }

  /** Somebody else has named this upload after all, before a frame of this node forgot it. */
  #keep(id: string): void {
    this.#strays.delete(id);
    for (const name of this.#riders.keys()) {
      if (name.startsWith(forgottenPrefix) && idIn(name) === id) this.#riders.delete(name);
    }
  }

  /** Ids of this node's uploads that the log does not name yet. */
  #unnamed(): Set<string> {
    const ids = new Set(this.#uploading);
    for (const [name, bytes] of this.#riders) {
      if (name.startsWith(bodyPrefix)) ids.add(this.#parts(bytes)?.id ?? "");
    }
    return ids;
  }

  #forget(id: string, count: number): void {
    if (count === 0) return;
    const nowMs = this.#line.node.requests.clock.wallMs();
    this.#riders.set(`${numberedName(forgottenPrefix, nowMs)}/${id}`, json(count));
  }

  #partsOf(name: string): BodyParts | undefined {
    const own = bodyPrefix + name;
    const { replica } = this.#line.node;
    return this.#parts(this.#riders.has(own) ? this.#riders.get(own) : replica.get(own)?.bytes);
  }

  #parts(bytes: Uint8Array | undefined): BodyParts | undefined {
    return this.#parsed(bytes, (value) => fits(value, partsShape));
  }

  #count(bytes: Uint8Array | undefined): number | undefined {
    return this.#parsed(bytes, isAmount);
  }

  #parsed<Value>(bytes: Uint8Array | undefined, test: (value: unknown) => boolean) {
    const value = bytes && jsonIn(bytes);
    if (bytes === undefined || test(value)) return value as Value | undefined;
    throw malformed(`the record of a large body in ${this.#line.label}`);
  }

  *#pages(prefix: string): Generator<readonly NamedObject[]> {
    for (let after: string | undefined, more = true; more; ) {
      this.#line.ended.throwIfAborted();
      const page = this.#line.node.replica.scan(prefix, { after, limit: listLimitMax });
      yield page.objects;
      after = page.objects.at(-1)?.name;
      more = page.more;
    }
  }

  async #limitRiders(): Promise<void> {
    if (this.#riders.size > ridersMax) await this.#writer.flush();
  }

  #stop(why: string): void {
    this.#line.end(new StoreFailure("outdated", `${this.#line.label}: ${why}`));
  }
}

function partNames(id: string, count = 0): string[] {
  return Array.from({ length: count }, (_, part) => partName(id, part));
}

function idIn(forgottenName: string): string {
  return forgottenName.slice(forgottenName.lastIndexOf("/") + 1);
}

function json(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}
