/** Decodes the text input of commands. A file in an unsupported encoding is a usage error. */

import { UsageError } from "../../api/usage-error.ts";
import { utf8Text } from "../../platform/bytes/buffers.ts";
import { limitSize, readAll } from "../../platform/bytes/chunks.ts";
import {
  checkedUtf8,
  NotText,
  readText,
  readTextChunks,
  toUtf8Chunks,
} from "../../platform/bytes/text-encoding.ts";

/** The content as a string. @throws UsageError with the name, position and likely encoding */
export function fileText(bytes: Uint8Array, name: string): string {
  try {
    return readText(bytes, name);
  } catch (error) {
    throw asUsage(error);
  }
}

/** Streaming form of {@link fileText}, as UTF-8. */
export function textChunks(source: AsyncIterable<Uint8Array>, name: string) {
  return refusedAsUsage(readTextChunks(source, name));
}

/**
 * Reads a whole text of at most `bytesMax` bytes. They are counted in UTF-8, so that the limit is
 * the same for every encoding. @throws UsageError, `tooLarge()`
 */
export async function limitedText(
  source: AsyncIterable<Uint8Array>,
  name: string,
  bytesMax: number,
  tooLarge = (): Error => new UsageError(`${name} is larger than ${bytesMax} bytes`),
): Promise<string> {
  return utf8Text(await readAll(limitSize(textChunks(source, name), bytesMax, tooLarge)));
}

/** As {@link textChunks}, but the caller checks each line by itself, with `lineText`. */
function utf8Chunks(source: AsyncIterable<Uint8Array>, name: string) {
  return refusedAsUsage(toUtf8Chunks(source, name));
}

/**
 * Decodes one line. Concatenated files can have a byte order mark on later lines too. @throws
 * UsageError
 */
export function lineText(bytes: Uint8Array): string {
  try {
    return utf8Text(checkedUtf8(bytes, "")).replace(/^\ufeff/, "");
  } catch (error) {
    // The caller names the file and the line.
    throw error instanceof NotText ? new UsageError(error.problem, error) : error;
  }
}

async function* refusedAsUsage(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* chunks;
  } catch (error) {
    throw asUsage(error);
  }
}

function asUsage(error: unknown): unknown {
  return error instanceof NotText ? new UsageError(error.message, error) : error;
}

/** Larger payloads must be enqueued individually, as files. */
const lineBytesMax = 16 * 1024 * 1024;

export interface InputLine {
  /** Not yet validated as UTF-8. */
  readonly bytes: Uint8Array;
  /** Counted from 1. */
  readonly number: number;
}

const newline = 0x0a;

/**
 * Yields the non-blank lines, converted to UTF-8; those that arrive together, together.
 * @throws UsageError for a line longer than 16 MiB, or for malformed UTF-16
 */
export async function* inputLines(
  source: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<InputLine[]> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  let number = 0;
  const take = (): InputLine => {
    const line = Buffer.concat(pieces);
    pieces.length = 0;
    bytes = 0;
    number += 1;
    return { bytes: line, number };
  };
  for await (const chunk of utf8Chunks(source, name)) {
    const lines: InputLine[] = [];
    let from = 0;
    for (;;) {
      const end = chunk.indexOf(newline, from);
      const piece = chunk.subarray(from, end === -1 ? undefined : end);
      bytes += piece.length;
      if (bytes > lineBytesMax) throw tooLong(number + 1);
      pieces.push(piece);
      if (end === -1) break;
      const line = take();
      if (!isBlank(line)) lines.push(line);
      from = end + 1;
    }
    yield lines;
  }
  const last = take();
  if (!isBlank(last)) yield [last];
}

/** True for ASCII white space only. */
function isBlank({ bytes }: InputLine): boolean {
  return bytes.every((byte) => byte === 0x20 || (byte >= 0x09 && byte <= 0x0d));
}

function tooLong(number: number): UsageError {
  return new UsageError(
    `line ${number} is longer than ${lineBytesMax} bytes; enqueue it by itself with --file`,
  );
}
