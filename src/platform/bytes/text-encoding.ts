/**
 * Turns users' bytes into text: in the encoding that a byte-order mark names, and otherwise as
 * UTF-8. Other bytes are refused, because a replaced character could be stored again.
 */
import { LockdError } from "../../api/errors.ts";

export const notTextProblem =
  "this is not UTF-8 text; if it is Windows-1252, or UTF-16 without a byte-order mark, " +
  "save it as UTF-8";

export class NotText extends LockdError {
  override readonly name = "NotText";

  constructor(source: string) {
    super("not_text", `${source}: ${notTextProblem}`);
  }
}

/** The encoding that the byte-order mark names; undefined without a mark. */
export function markOf(bytes: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" | undefined {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  return bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? "utf-8" : undefined;
}

interface Reading {
  /** No file has U+0000, unless it is UTF-16 without a mark. A program's string may have it. */
  readonly allowsNul?: boolean;
  /** For a stream: its decoder, which holds a character that a chunk has cut. */
  readonly decoder?: TextDecoder | undefined;
  /** True if more bytes follow. */
  readonly stream?: boolean;
}

/** The text, without its byte-order mark. @throws NotText, which names `source` */
export function readText(bytes: Uint8Array, source: string, reading: Reading = {}): string {
  const { decoder = new TextDecoder(markOf(bytes), { fatal: true }), stream = false } = reading;
  try {
    const text = decoder.decode(bytes, { stream });
    if (reading.allowsNul || !text.includes("\0")) return text;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_ENCODING_INVALID_ENCODED_DATA") throw error;
  }
  throw new NotText(source);
}

/**
 * Streaming form of {@link readText}: UTF-8, cut between characters. With `passesUtf8`, only UTF-16
 * is decoded, for a caller that reads each line by itself.
 * @throws NotText
 */
export async function* readTextChunks(
  chunks: AsyncIterable<Uint8Array>,
  source: string,
  { passesUtf8 = false, allowsNul = false } = {},
): AsyncGenerator<Uint8Array> {
  let head = Buffer.alloc(0);
  let decoder: TextDecoder | undefined;
  for await (let chunk of chunks) {
    if (decoder === undefined) {
      chunk = head = Buffer.concat([head, chunk]);
      if (head.length < 2) continue;
      decoder = new TextDecoder(markOf(head), { fatal: true });
      head = Buffer.alloc(0);
    }
    if (!passesUtf8 || decoder.encoding !== "utf-8") {
      chunk = Buffer.from(readText(chunk, source, { allowsNul, decoder, stream: true }));
    }
    if (chunk.length > 0) yield chunk;
  }
  const rest = readText(head, source, { allowsNul, decoder });
  if (rest !== "") yield Buffer.from(rest);
}

/** Converts a text that has a byte-order mark. Other bytes pass unchecked. @throws NotText */
export function toUtf8(bytes: Uint8Array, source: string): Uint8Array {
  return markOf(bytes) === undefined ? bytes : Buffer.from(readText(bytes, source));
}
