/**
 * The backup file, format 1; `docs/decisions/0013-backup-format.md` describes it for those
 * who write a reader of their own.
 *
 *     preamble:  0  "LOCKDBAK"    8  format version (u32 LE)    12  zero (4 bytes)
 *     frame:     0  kind, a letter, and zero (3 bytes)    4  length of the content (u32 LE)
 *                8  crc32 (u32 LE) of the 8 bytes before and of the content    12  content
 *
 * A lower-case kind marks an optional part, which readers skip if they do not know it.
 */

import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import type { BackupCounts } from "../../api/backups.ts";
import { failure } from "../../api/errors.ts";

const magic = "LOCKDBAK";
const formatVersion = 1;
const preambleBytes = 16;
const headBytes = 12;

/** Longest frame content in bytes: far above any record, far below most corrupt lengths. */
const contentBytesMax = 256 * 1024 * 1024;

/** Output is buffered into blocks of at least this many bytes. */
const blockBytesMin = 256 * 1024;

/** `H`eader, `R`ecord, `B`ody, `C`hunk of a body, `E`nd. */
type FrameKind = "H" | "R" | "B" | "C" | "E";

interface Frame {
  /** Always a known kind: unknown optional frames are skipped. */
  readonly kind: FrameKind;
  /** Valid until the next frame is asked for. */
  readonly content: Buffer;
}

function damaged(detail: string): Error {
  return failure("backup_damaged", `the backup is damaged or incomplete: ${detail}`);
}

/** Encodes frames and buffers them into blocks. */
export class FrameWriter {
  readonly #hash = createHash("sha256");
  #pieces: Uint8Array[] = [];
  #bytes = 0;

  constructor() {
    const preamble = Buffer.alloc(preambleBytes);
    preamble.write(magic, "latin1");
    preamble.writeUInt32LE(formatVersion, 8);
    this.#add(preamble);
  }

  /** The content is not copied until `take`, so it must stay unchanged until then. */
  add(kind: FrameKind, ...content: readonly Uint8Array[]): void {
    const head = Buffer.alloc(headBytes);
    head.write(kind, "latin1");
    const length = content.reduce((sum, piece) => sum + piece.length, 0);
    head.writeUInt32LE(length, 4);
    const sum = content.reduce((crc, piece) => crc32(piece, crc), crc32(head.subarray(0, 8)));
    head.writeUInt32LE(sum, 8);
    for (const piece of [head, ...content]) this.#add(piece);
  }

  get isFull(): boolean {
    return this.#bytes >= blockBytesMin;
  }

  /** Returns and clears the buffered bytes. */
  take(): Uint8Array {
    const block = Buffer.concat(this.#pieces, this.#bytes);
    this.#pieces = [];
    this.#bytes = 0;
    return block;
  }

  /** SHA-256 of everything so far, in hex. */
  sha256(): string {
    return this.#hash.copy().digest("hex");
  }

  #add(piece: Uint8Array): void {
    this.#hash.update(piece);
    this.#pieces.push(piece);
    this.#bytes += piece.length;
  }
}

/** Parses a backup into frames, verifying checksums; skips unknown optional frames. */
export class FrameReader {
  readonly #source: AsyncIterator<Uint8Array>;
  readonly #hash = createHash("sha256");
  #chunk: Buffer = Buffer.alloc(0);

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  /** To be called first. @throws backup_damaged, backup_version_unknown */
  async preamble(): Promise<void> {
    const bytes = await this.#take(preambleBytes);
    if (bytes?.toString("latin1", 0, 8) !== magic)
      throw damaged("it does not start like a lockd backup");
    const version = bytes.readUInt32LE(8);
    if (version !== formatVersion) {
      const detail = `the backup has format ${version}; this lockd knows format ${formatVersion}`;
      throw failure("backup_version_unknown", detail);
    }
    this.#hash.update(bytes);
  }

  /** SHA-256 of all bytes before the end frame; set when that frame is read. */
  before = "";

  /** The next frame of a known kind. @throws backup_damaged, also at the end of the source */
  async next(): Promise<Frame> {
    for (;;) {
      const head = Buffer.from((await this.#take(headBytes)) ?? throwEnd());
      const kind = head.toString("latin1", 0, 1);
      const length = head.readUInt32LE(4);
      if (length > contentBytesMax) throw damaged(`a part says that it is ${length} bytes long`);
      const content = (await this.#take(length)) ?? throwEnd();
      if (crc32(content, crc32(head.subarray(0, 8))) !== head.readUInt32LE(8)) {
        throw damaged("a checksum is wrong");
      }
      if (kind === "E") this.before = this.#hash.copy().digest("hex");
      this.#hash.update(head).update(content);
      if (isKnown(kind)) return { kind, content };
      if (!/^[a-z]$/.test(kind)) {
        throw failure("backup_version_unknown", `the backup has parts "${kind}" of a newer lockd`);
      }
    }
  }

  /** @throws backup_damaged when more follows */
  async end(): Promise<void> {
    if ((await this.#take(1)) !== undefined) throw damaged("it has data after its end");
  }

  async close(): Promise<void> {
    await this.#source.return?.();
  }

  /** The next `length` bytes, valid until the next call; undefined when fewer are left. */
  async #take(length: number): Promise<Buffer | undefined> {
    if (this.#chunk.length < length) {
      // Copy, because the source may reuse its buffers.
      const pieces = [Buffer.from(this.#chunk)];
      for (let missing = length - this.#chunk.length; missing > 0; ) {
        const { done, value } = await this.#source.next();
        if (done === true) return undefined;
        pieces.push(Buffer.from(value));
        missing -= value.length;
      }
      this.#chunk = Buffer.concat(pieces);
    }
    const taken = this.#chunk.subarray(0, length);
    this.#chunk = this.#chunk.subarray(length);
    return taken;
  }
}

function isKnown(kind: string): kind is FrameKind {
  return "HRBCE".includes(kind);
}

function throwEnd(): never {
  throw damaged("it is truncated");
}

/** The first part. Readers ignore members that they do not know. */
export interface BackupHeader {
  /** When the snapshot was taken, by the same clock as all timestamps in the backup. */
  readonly createdAtMs: number;
  /** Version of the lockd that wrote it, if known. */
  readonly lockd?: string;
  /** How the contents of all other parts are written; this lockd knows `plain`. */
  readonly encoding: string;
  /** Absent: all namespaces. */
  readonly namespaces?: readonly string[];
  /** The store's backend hash, by which transaction participants refer to it. */
  readonly island: string;
  /** Keys missing from the backup may have had fencing tokens up to this one. */
  readonly tokenFloor: number;
}

/** The last part. */
export interface BackupEnd extends BackupCounts {
  /** Of all bytes before this part. */
  readonly sha256: string;
}

type BackupPart =
  | { readonly kind: "record"; readonly name: string; readonly bytes: Uint8Array }
  /** A body of the preceding record; read its chunks to the end or not at all. */
  | {
      readonly kind: "body";
      readonly name: string;
      readonly size: number;
      readonly chunks: AsyncIterable<Uint8Array>;
    }
  | { readonly kind: "end"; readonly end: BackupEnd };

/** Encodes a name with its length prefix, for the start of a frame's content. */
export function named(name: string): Uint8Array {
  const length = Buffer.byteLength(name);
  const bytes = Buffer.alloc(2 + length);
  bytes.writeUInt16LE(length);
  bytes.write(name, 2);
  return bytes;
}

function parted(content: Buffer): { readonly name: string; readonly rest: Buffer } {
  const end = content.length < 2 ? 2 : 2 + content.readUInt16LE();
  if (end > content.length) throw damaged("a name is longer than its part");
  return { name: content.toString("utf8", 2, end), rest: content.subarray(end) };
}

/** Reads the preamble and the header. @throws backup_damaged, backup_version_unknown */
export async function readHeader(frames: FrameReader): Promise<BackupHeader> {
  await frames.preamble();
  const { kind, content } = await frames.next();
  if (kind !== "H") throw damaged("it has no header");
  const header = JSON.parse(content.toString()) as BackupHeader;
  if (header.encoding === "plain") return header;
  throw failure("backup_version_unknown", `the backup is encoded as ${header.encoding}`);
}

/**
 * All parts after the header. The backup is known to be intact only once the end part is yielded.
 * Bytes are valid until the next part or chunk is requested. @throws backup_damaged
 */
export async function* readParts(frames: FrameReader): AsyncGenerator<BackupPart> {
  for (;;) {
    const { kind, content } = await frames.next();
    if (kind === "R") {
      const { name, rest } = parted(content);
      yield { kind: "record", name, bytes: rest };
    } else if (kind === "B") {
      const { name, rest } = parted(content);
      const size = Number(rest.readBigUInt64LE());
      const chunks = chunksOf(frames, size);
      yield { kind: "body", name, size, chunks };
      // Skip the chunks that the consumer did not read.
      for await (const _chunk of chunks);
    } else if (kind === "E") {
      const end = JSON.parse(content.toString()) as BackupEnd;
      if (end.sha256 !== frames.before) throw damaged("its checksum is wrong");
      await frames.end();
      yield { kind: "end", end };
      return;
    } else throw misplaced(kind);
  }
}

async function* chunksOf(frames: FrameReader, size: number): AsyncGenerator<Uint8Array> {
  for (let left = size; left > 0; ) {
    const { kind, content } = await frames.next();
    if (kind !== "C" || content.length > left) throw misplaced(kind);
    left -= content.length;
    yield content;
  }
}

function misplaced(kind: FrameKind): Error {
  return damaged(`it has a part "${kind}" in the wrong place`);
}
