/** Reads the text input of commands, whole or line by line. */

import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError } from "../../api/usage-error.ts";
import { utf8Text } from "../../platform/bytes/buffers.ts";
import { limitSize, readAll } from "../../platform/bytes/chunks.ts";
import {
  markOf,
  notTextProblem,
  readText,
  readTextChunks,
} from "../../platform/bytes/text-encoding.ts";

/**
 * Reads a whole text of at most `bytesMax` bytes. They are counted in UTF-8, so that the limit is
 * the same for every encoding. @throws not_text, `tooLarge()`
 */
export async function limitedText(
  source: AsyncIterable<Uint8Array>,
  name: string,
  bytesMax: number,
  tooLarge = (): Error => new UsageError(`${name} is larger than ${bytesMax} bytes`),
): Promise<string> {
  return utf8Text(await readAll(limitSize(readTextChunks(source, name), bytesMax, tooLarge)));
}

/** Any line may have a byte-order mark, as files get concatenated. @throws UsageError */
export function lineText(bytes: Uint8Array): string {
  const text = orUndefined(() => readText(bytes, "the line"));
  // The caller names the file and the line.
  if (text === undefined) throw new UsageError(notTextProblem);
  return text;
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
 * @throws UsageError for a line longer than 16 MiB; not_text for malformed UTF-16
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
  for await (const chunk of readTextChunks(source, name, { passesUtf8: true })) {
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

/** True for ASCII white space only, also after a byte-order mark. */
function isBlank({ bytes }: InputLine): boolean {
  const content = markOf(bytes) === "utf-8" ? bytes.subarray(3) : bytes;
  return content.every((byte) => byte === 0x20 || (byte >= 0x09 && byte <= 0x0d));
}

function tooLong(number: number): UsageError {
  return new UsageError(
    `line ${number} is longer than ${lineBytesMax} bytes; enqueue it by itself with --file`,
  );
}
