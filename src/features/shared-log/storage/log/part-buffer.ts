/** Buffers one part of a body until it has been sent: in memory, or else in a temporary file. */
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { storeFailureOf } from "../../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../../ports/store.ts";
import type { BlobBody } from "../blobs/blobs.ts";

export const bufferBytesMaxDefault = 64 * 1024 * 1024;

/** Memory is taken in blocks of this size, however small the source's chunks are. */
const blockBytes = 64 * 1024;

/** The memory budget that all uploads of a store share. */
export interface UploadMemory {
  freeBytes: number;
}

export class PartBuffer {
  size = 0;
  readonly #memory: UploadMemory;
  #blocks: Buffer[] = [];
  #file: FileHandle | undefined;

  constructor(memory: UploadMemory) {
    this.#memory = memory;
  }

  /** Copies the bytes. One call at a time. @throws StoreFailure */
  async add(bytes: Uint8Array): Promise<void> {
    const rest = this.#file === undefined ? this.#buffer(bytes) : bytes;
    if (rest.length === 0) return;
    try {
      await (this.#file ?? (await this.#spill())).writeFile(rest);
    } catch (error) {
      throw storeFailureOf(error, `an upload's temporary file in ${tmpdir()} (TMPDIR)`);
    }
    this.size += rest.length;
  }

  /** Valid until `close`. */
  async body(): Promise<BlobBody> {
    const { size } = this;
    if (this.#file === undefined) {
      const blocks = this.#filledBlocks();
      if (blocks.length === 1 && blocks[0] !== undefined) return blocks[0];
      return { size, open: () => each(blocks) };
    }
    const { fileBody } = await import("../../../../platform/files/body-spool.ts");
    const cut = (): Error => new StoreFailure("failed", "an upload's temporary file was cut short");
    const body = fileBody(this.#file, size, cut);
    return { size, open: () => body };
  }

  /** Idempotent. */
  async close(): Promise<void> {
    this.#free();
    await this.#file?.close();
  }

  /** Copies bytes into memory, and returns those that did not fit. */
  #buffer(bytes: Uint8Array): Uint8Array {
    let rest = bytes;
    while (rest.length > 0) {
      const at = this.size % blockBytes;
      if (at === 0) {
        if (this.#memory.freeBytes < blockBytes) break;
        this.#memory.freeBytes -= blockBytes;
        this.#blocks.push(Buffer.allocUnsafeSlow(blockBytes));
      }
      const piece = rest.subarray(0, blockBytes - at);
      this.#blocks.at(-1)?.set(piece, at);
      this.size += piece.length;
      rest = rest.subarray(piece.length);
    }
    return rest;
  }

  async #spill(): Promise<FileHandle> {
    const file = await (await import("../../../../platform/files/body-spool.ts")).openUnnamed();
    this.#file = file;
    for (const block of this.#filledBlocks()) await file.writeFile(block);
    this.#free();
    return file;
  }

  #filledBlocks(): Buffer[] {
    return this.#blocks.map((block, at) => block.subarray(0, this.size - at * blockBytes));
  }

  #free(): void {
    this.#memory.freeBytes += this.#blocks.length * blockBytes;
    this.#blocks = [];
  }
}

async function* each(blocks: readonly Buffer[]): AsyncGenerator<Buffer> {
  yield* blocks;
}
