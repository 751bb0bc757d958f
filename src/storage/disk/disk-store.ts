import type {
  ApplyResult,
  ObjectStream,
  PageOptions,
  Snapshot,
  StoreCapabilities,
  StreamPage,
  WriteBatch,
} from "../../engine/ports/store.ts";
import type { LastingStore } from "../lasting-store.ts";
import { RecordStore } from "../record-store.ts";
import type { ContentFiles } from "./content-files.ts";

type Rows = { refuseIfReplaced(): void };

/** The base of the shared and the exclusive disk store: their large bodies. */
export abstract class DiskStore extends RecordStore implements LastingStore {
  abstract readonly capabilities: StoreCapabilities;
  protected readonly content: ContentFiles;
  readonly #rows: Rows;

  constructor(parts: { readonly directory: string; readonly content: ContentFiles; rows: Rows }) {
    super(`disk://${parts.directory}`);
    this.content = parts.content;
    this.#rows = parts.rows;
  }

  abstract apply(plan: WriteBatch): Promise<ApplyResult>;
  abstract snapshot(): Promise<Snapshot>;
  abstract get keyNote(): string | undefined;
  abstract replaceKeyNote(note: string): Promise<void>;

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
    this.#rows.refuseIfReplaced();
    this.refuseWhenClosed();
    await this.content.delete(name);
  }

  async listStreams(prefix: string, options: PageOptions): Promise<StreamPage> {
    this.refuseWhenClosed();
    return this.content.list(prefix, options);
  }
}
