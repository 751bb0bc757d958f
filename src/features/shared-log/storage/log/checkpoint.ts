/**
 * A checkpoint: all records as of one frame. It begins like a frame, with the magic `LKCHECK` and
 * the log position as its head. Blocks follow, each a length (u32 LE) and a deflated frame of
 * entries in the order of their names. Then come a zero length, a block that is the index (the
 * first name of each block, with the block's offset as its sequence number), and the offset of that
 * zero (u48 LE).
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { FixedReads } from "../../../../platform/bytes/fixed-reads.ts";
import { type ObjectPage, StoreFailure } from "../../../../ports/store.ts";
import {
  decodeFrame,
  encodeFrame,
  type JournalEntry,
  malformedError,
} from "../../../../storage/common/entry-frame.ts";
import { type LogPosition, positionShape } from "./log-frame.ts";
import { decodeLogObject, encodeLogObject, hasShape } from "./log-objects.ts";

const magic = "LKCHECK";
const blockBytes = 64 * 1024;
/** Room for a usual block with the heads of its entries, which is then inflated without a copy. */
const chunkSize = blockBytes + 8 * 1024;
const lengthBytes = 4;
const offsetBytes = 6;
const salt = 1;

/** @param records in the order of their names; each is copied before the next block is read */
export function* encodeCheckpoint(
  position: LogPosition,
  records: Iterable<JournalEntry>,
): Generator<Buffer> {
  const head = encodeLogObject(magic, position, []);
  yield head;
  let offset = head.length;
  const index: JournalEntry[] = [];
  for (const entries of inBlocks(records)) {
    const block = encodeBlock(entries);
    index.push({ name: entries[0]?.name ?? "", seq: offset, bytes: undefined });
    offset += block.length;
    yield block;
  }
  const last = Buffer.alloc(offsetBytes);
  last.writeUIntLE(offset, 0, offsetBytes);
  yield Buffer.concat([Buffer.alloc(lengthBytes), encodeBlock(index), last]);
}

/** The records of all pages, for `encodeCheckpoint`. */
export function* recordsOf(scan: (after?: string) => ObjectPage): Generator<JournalEntry> {
  for (let after: string | undefined, more = true; more;) {
    const page = scan(after);
    for (const { name, bytes, tag } of page.objects) yield { name, bytes, seq: Number(tag) };
    after = page.objects.at(-1)?.name;
    more = page.more;
  }
}

function* inBlocks(records: Iterable<JournalEntry>): Generator<JournalEntry[]> {
  let block: JournalEntry[] = [];
  let size = 0;
  for (const record of records) {
    block.push(record);
    size += record.name.length + (record.bytes?.length ?? 0);
    if (size < blockBytes) continue;
    yield block;
    block = [];
    size = 0;
  }
  if (block.length > 0) yield block;
}

function encodeBlock(entries: readonly JournalEntry[]): Buffer {
  const packed = deflateRawSync(encodeFrame(entries, salt), { level: 1 });
  const length = Buffer.alloc(lengthBytes);
  length.writeUInt32LE(packed.length);
  return Buffer.concat([length, packed]);
}

/**
 * The position in a checkpoint's first bytes, and the offset at which its blocks begin.
 * @throws StoreFailure "corrupt"
 */
export function decodeCheckpointHead(
  first: Buffer,
  label: string,
): { position: LogPosition; end: number } {
  const { head, end } = decodeLogObject(magic, first, label);
  if (!hasShape(head, positionShape)) throw malformedError(label);
  return { position: head, end };
}

/**
 * The records of a checkpoint, block by block.
 * @param source what follows the head
 * @throws StoreFailure "corrupt", also if it is cut short
 */
export async function* decodeCheckpointBlocks(
  source: AsyncIterable<Uint8Array>,
  label: string,
): AsyncGenerator<readonly JournalEntry[]> {
  const reads = new FixedReads(source);
  const damaged = (): Error => new StoreFailure("corrupt", `${label} is damaged`);
  const next = async (): Promise<readonly JournalEntry[] | undefined> => {
    const head = await reads.take(lengthBytes);
    if (head.length < lengthBytes) throw damaged();
    const length = head.readUInt32LE();
    if (length === 0) return undefined;
    const packed = await reads.take(length);
    const frame = orUndefined(() => decodeFrame(inflateRawSync(packed, { chunkSize }), 0, salt));
    if (frame === undefined) throw damaged();
    return frame.entries;
  };
  try {
    let count = 0;
    for (let block = await next(); block !== undefined; block = await next()) {
      if (block.some(({ bytes }) => bytes === undefined)) throw malformedError(label);
      count += 1;
      yield block;
    }
    // Lengths have no checksum, so one that is damaged to zero looks like the end. The index shows
    // that.
    if ((await next())?.length !== count) throw damaged();
  } finally {
    await reads.close();
  }
}
