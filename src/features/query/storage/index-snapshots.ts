/**
 * Snapshots of an encrypted store's index: `index/<number>.sealed-v<format>`, encrypted like a
 * large body. A snapshot is replaced by renaming, so any number of processes may read and write it.
 * The number changes only with a rebuild.
 *
 * The plaintext is a series of sections, each a length (u32 LE) and that many bytes: a header in
 * JSON, then the serialized database of each shard.
 */

import { statSync } from "node:fs";
import path from "node:path";
import { freeBytes } from "../../../platform/bytes/buffers.ts";
import { FixedReads } from "../../../platform/bytes/fixed-reads.ts";
import { removeAbandoned, writeAtomically } from "../../../platform/files/atomic-file.ts";
import { fileSystemOf } from "../../../platform/files/file-systems.ts";
import { makeStorePart } from "../../../platform/files/make-directory.ts";
import { onFile } from "../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../ports/store.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { openBody } from "../../../storage/disk/content-files.ts";
import { diskSpaceOf, requireRoom } from "../../../storage/disk/reserve.ts";
import type { BodyCipher } from "../../encryption/entry.ts";
import { storeFileIdentity } from "./index-database.ts";
import {
  deleteFormerFormat,
  deleteOlder,
  deletePlaintext,
  formatVersion,
  indexDirectory,
  indexFile,
  indexNumbers,
} from "./index-files.ts";
import { type IndexSummary, MemoryIndex } from "./memory-index.ts";

/** Version of the sections and the header, and of the tables. */
const format = `1.${formatVersion}`;

/** A snapshot leaves its own size free on the disk, up to this much, for the store's writes. */
const sparedBytesMax = 64 * 1024 * 1024;

/**
 * A process with this many times the memory of a snapshot's writer rebuilds the index, if
 * namespaces were left out.
 */
const moreMemoryFactor = 1.25;

/** A section is read in pieces of this size, between which the reading can be interrupted. */
const pieceBytes = 16 * 1024;

interface SnapshotHeader extends IndexSummary {
  readonly format: string;
  readonly place: string;
  readonly keyId: string;
  /** The writer's memory limit. */
  readonly bytesMax: number;
}

interface SnapshotOptions {
  readonly directory: string;
  readonly keys: StorageKeys;
  readonly bytesMax: number;
}

interface LoadedSnapshot {
  readonly index: MemoryIndex;
  readonly hasRetiredKey: boolean;
}

export class IndexSnapshots {
  readonly #options: SnapshotOptions;
  readonly #cipher: BodyCipher;
  readonly #temporaries: string;
  /** The version of the file that this process last read or wrote. */
  #knownVersion: string | undefined;

  constructor(options: SnapshotOptions, cipher: BodyCipher) {
    this.#options = options;
    this.#cipher = cipher;
    this.#temporaries = path.join(indexDirectory(options.directory), "tmp");
  }

  /** Deletes the index files from before the store was encrypted, and half-written snapshots. */
  async tidy(): Promise<void> {
    deletePlaintext(this.#options.directory);
    await removeAbandoned(this.#temporaries, Date.now());
  }

  /** The highest number; 0 when there is no snapshot. */
  newest(): number {
    return indexNumbers(this.#options.directory, "sealed")[0] ?? 0;
  }

  file(number: number): string {
    return indexFile(this.#options.directory, number, "sealed");
  }

  /** True when another process has written the snapshot since this one read or wrote it. */
  wasReplaced(number: number): boolean {
    const version = this.#versionOf(number);
    return version !== undefined && version !== this.#knownVersion;
  }

  /** Undefined when there is none. @throws when it cannot be used; the message says why */
  async read(number: number, signal: AbortSignal): Promise<LoadedSnapshot | undefined> {
    const { keys, bytesMax } = this.#options;
    this.#knownVersion = this.#versionOf(number);
    const stored = await openBody(this.file(number));
    if (stored === undefined) return undefined;
    let index: MemoryIndex | undefined;
    let hasRetiredKey = false;
    try {
      const plain = await this.#cipher.decrypt(contextOf(number), stored);
      if (plain.size > bytesMax) throw new Error(`it needs more than ${bytesMax} bytes of memory`);
      for await (const section of decodeSections(plain.body.lent?.() ?? plain.body, signal)) {
        if (index === undefined) {
          const header = this.#checkHeader(JSON.parse(section.toString()) as SnapshotHeader);
          hasRetiredKey = header.keyId !== keys.active.id;
          index = new MemoryIndex(header);
        } else index.addShard(section);
      }
      return index && { index, hasRetiredKey };
    } catch (error) {
      index?.close();
      throw error;
    } finally {
      await stored.body.close();
    }
  }

  /** The snapshot may be lost in a power failure; then the one before it is used. */
  async write(number: number, index: MemoryIndex): Promise<void> {
    const { directory, keys, bytesMax } = this.#options;
    const temporaries = this.#temporaries;
    onFile(temporaries, () => makeStorePart(temporaries));
    await this.tidy();
    deleteFormerFormat(directory);
    const needed = index.bytes + Math.min(index.bytes, sparedBytesMax);
    if ((await fileSystemOf(directory)).freeBytes < needed) {
      throw new StoreFailure("full", `${this.file(number)} needs ${needed} free bytes`);
    }
    const space = diskSpaceOf(directory);
    requireRoom(directory, space, index.bytes, space.reserveBytes / 2);
    const { summary, images } = index.serialize();
    const place = storeFileIdentity(directory);
    const header: SnapshotHeader = { ...summary, format, place, keyId: keys.active.id, bytesMax };
    const encrypted = this.#cipher.encrypt(contextOf(number), encodeSections(header, images));
    await writeAtomically({ target: this.file(number), temporaries }, encrypted);
    this.#knownVersion = this.#versionOf(number);
    deleteOlder(directory, number, "sealed");
  }

  #checkHeader(header: SnapshotHeader): SnapshotHeader {
    const { directory, bytesMax } = this.#options;
    if (header.format !== format) throw new Error(`it has format ${header.format}`);
    // A copy of the directory has the same keys, and its records may have diverged since.
    if (header.place !== storeFileIdentity(directory)) throw new Error("it is of another store");
    if (header.leftOut.length > 0 && bytesMax > header.bytesMax * moreMemoryFactor) {
      throw new Error("it leaves out namespaces that may fit into memory now");
    }
    return header;
  }

  #versionOf(number: number): string | undefined {
    const file = statSync(this.file(number), { throwIfNoEntry: false });
    return file && `${file.ino} ${file.mtimeMs}`;
  }
}

/** The keys are the store's own, so the context need not name the store. */
function contextOf(number: number): string {
  return `index/${number}.sealed`;
}

async function* encodeSections(
  header: SnapshotHeader,
  images: AsyncIterable<Buffer>,
): AsyncGenerator<Uint8Array> {
  function* section(content: Buffer): Generator<Uint8Array> {
    const length = Buffer.alloc(4);
    length.writeUInt32LE(content.length);
    yield length;
    yield content;
    freeBytes(content);
  }
  yield* section(Buffer.from(JSON.stringify(header)));
  for await (const image of images) yield* section(image);
}

/**
 * Each section is valid until the next is read. The source is authenticated, so lengths can be
 * trusted.
 */
async function* decodeSections(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  const reads = new FixedReads(source);
  for (let length = await reads.take(4); length.length > 0; length = await reads.take(4)) {
    const section = Buffer.allocUnsafeSlow(length.readUInt32LE());
    for (let at = 0; at < section.length; at += pieceBytes) {
      signal.throwIfAborted();
      (await reads.take(Math.min(pieceBytes, section.length - at))).copy(section, at);
    }
    yield section;
    freeBytes(section);
  }
}
