import {
  type ApplyResult,
  type ChangePage,
  type NamePage,
  type ObjectPage,
  type ObjectStream,
  type PageOptions,
  type Plan,
  type Snapshot,
  type StoreCapabilities,
  type StoredObject,
  StoreFailure,
  type StreamPage,
} from "../../engine/ports/store.ts";
import type { LastingStore } from "../lasting-store.ts";
import type { ContentFiles } from "./content-files.ts";
import type { JournaledRows } from "./journal/journaled-rows.ts";

/** The base of the shared and the exclusive disk store: reads, large bodies and closing. */
export abstract class DiskStore implements LastingStore {
  readonly label: string;
  abstract readonly capabilities: StoreCapabilities;
  protected readonly content: ContentFiles;
  #closed: Promise<void> | undefined;

  constructor(parts: { readonly directory: string; readonly content: ContentFiles }) {
    this.label = `disk://${parts.directory}`;
    this.content = parts.content;
  }

  abstract apply(plan: Plan): Promise<ApplyResult>;
  abstract snapshot(): Promise<Snapshot>;
  abstract get keyNote(): string | undefined;
  abstract replaceKeyNote(note: string): Promise<void>;

  /** Runs `look` on a consistent view of all acknowledged writes. */
  protected abstract read<T>(look: (stored: JournaledRows) => T): T | Promise<T>;

  /** Called once, by the first `close`. */
  protected abstract finish(): Promise<void>;

  async get(name: string, signal?: AbortSignal): Promise<StoredObject | undefined> {
    this.refuseWhenClosed(signal);
    return this.read((stored) => stored.get(name));
  }

  async getMany(
    names: readonly string[],
    signal?: AbortSignal,
  ): Promise<readonly (StoredObject | undefined)[]> {
    this.refuseWhenClosed(signal);
    return this.read((stored) => stored.getMany(names));
  }

  async list(prefix: string, options: PageOptions): Promise<NamePage> {
    this.refuseWhenClosed();
    return this.read((stored) => stored.list(prefix, options));
  }

  async scan(prefix: string, options: PageOptions): Promise<ObjectPage> {
    this.refuseWhenClosed();
    return this.read((stored) => stored.scan(prefix, options));
  }

  async changesSince(cursor: string | undefined, limit: number): Promise<ChangePage> {
    this.refuseWhenClosed();
    return this.read((stored) => stored.changesSince(cursor, limit));
  }

  async getStream(name: string): Promise<ObjectStream | undefined> {
    this.refuseWhenClosed();
    return this.content.read(name);
  }

  async putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    this.refuseWhenClosed();
    return this.content.write(name, source, signal);
  }

  async deleteStream(name: string): Promise<void> {
    this.refuseWhenClosed();
    await this.content.delete(name);
  }

  async listStreams(prefix: string, options: PageOptions): Promise<StreamPage> {
    this.refuseWhenClosed();
    return this.content.list(prefix, options);
  }

  close(): Promise<void> {
    this.#closed ??= this.finish();
    return this.#closed;
  }

  protected refuseWhenClosed(signal?: AbortSignal): void {
    signal?.throwIfAborted();
    if (this.#closed !== undefined) throw new StoreFailure("closed", `${this.label} was closed`);
  }
}
