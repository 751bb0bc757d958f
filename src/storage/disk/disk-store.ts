import { retryWhileBusy } from "../../platform/files/sqlite-failure.ts";
import type { PersistentStore } from "../../ports/persistent-store.ts";
import type {
  ApplyResult,
  ObjectStream,
  PageOptions,
  StoreCapabilities,
  StreamPage,
  WriteBatch,
} from "../../ports/store.ts";
import { type Snapshot, StoreFailure } from "../../ports/store.ts";
import type { StoreSpace } from "../../ports/store-space.ts";
import { RecordStore } from "../common/record-store.ts";
import type { ContentFiles } from "./content-files.ts";
import type { SpaceKeeper } from "./space-keeper.ts";
import { SqliteRows } from "./sqlite-rows.ts";

type ReplaceableRows = { refuseIfReplaced(): void };

/** The base class of the disk store in both access modes. It handles the large bodies. */
export abstract class DiskStore extends RecordStore implements PersistentStore {
  abstract readonly capabilities: StoreCapabilities;
  protected readonly content: ContentFiles;
  protected abstract readonly keeper: SpaceKeeper;
  readonly #rows: ReplaceableRows;

  constructor(dependencies: {
    readonly directory: string;
    readonly content: ContentFiles;
    rows: ReplaceableRows;
  }) {
    super(`disk://${dependencies.directory}`);
    this.content = dependencies.content;
    this.#rows = dependencies.rows;
  }

  abstract apply(batch: WriteBatch): Promise<ApplyResult>;
  abstract snapshot(): Promise<Snapshot>;
  abstract get encryptionMetadata(): string | undefined;
  abstract replaceMetadata(metadata: string): Promise<void>;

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
    return this.content.write(name, this.keeper.admitting(source), signal);
  }

  space(): StoreSpace {
    return this.keeper.measure();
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

/**
 * A read transaction on a connection of its own, and the bodies that its records point at.
 * @throws StoreFailure
 */
export async function takeSnapshot(options: {
  readonly file: string;
  readonly content: ContentFiles;
  readonly keeper: SpaceKeeper;
  /** Resolves when the database contains every acknowledged write. */
  readonly drain: () => Promise<void>;
  /** Checks the database as the snapshot sees it; throws to refuse. */
  readonly check?: (rows: SqliteRows) => void;
}): Promise<Snapshot> {
  const { file, content, keeper, drain, check } = options;
  // Must come first: a body deleted from now on may still be referenced by the snapshot.
  const retained = await content.retainDeleted();
  let rows: SqliteRows;
  try {
    await drain();
    rows = await retryWhileBusy(() => SqliteRows.openSnapshot(file, check));
  } catch (error) {
    await retained.close();
    throw error;
  }
  const close = async (): Promise<void> => {
    rows.close();
    keeper.shrinkSoon();
    await retained.close();
  };
  let closed: Promise<void> | undefined;
  const refuseWhenClosed = (): void => {
    if (closed !== undefined) throw new StoreFailure("closed", "the snapshot was closed");
  };
  return {
    async scan(prefix, { after, limit }) {
      refuseWhenClosed();
      return rows.scan(prefix, after, limit);
    },
    async getStream(name) {
      refuseWhenClosed();
      return (await content.read(name)) ?? (await retained.read(name));
    },
    close() {
      closed ??= close();
      return closed;
    },
  };
}
