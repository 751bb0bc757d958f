/**
 * Decodes text files: strips a byte-order mark, converts UTF-16, and diagnoses legacy encodings.
 * All text input goes through here.
 */
import { isUtf8 } from "node:buffer";
import type { TextDecoder } from "node:util";
import { detectEncoding, markBytesMax } from "../../bytes/byte-order-mark.ts";
import { UsageError } from "../usage-error.ts";

/** Bytes that are undefined in Windows-1252. */
const unusedIn1252 = [0x81, 0x8d, 0x8f, 0x90, 0x9d];

/** The content as a string. @throws UsageError as {@link utf8Of} */
export function fileText(bytes: Uint8Array, name: string): string {
  return Buffer.from(utf8Of(bytes, name)).toString("utf8");
}

/**
 * The content as UTF-8 without a mark.
 * @throws UsageError with the file's name, the line and the likely encoding when it is neither
 *   UTF-8 nor marked as UTF-16
 */
export function utf8Of(bytes: Uint8Array, name: string): Uint8Array {
  const { decoder, rest } = detectEncoding(bytes);
  const utf8 = decoder === undefined ? rest : fromUtf16(decoder, rest, { name });
  if (isText(utf8)) return utf8;
  let line = 1;
  let from = 0;
  // Splitting at 0x0a is safe: it never occurs inside a multi-byte character.
  for (let end = utf8.indexOf(0x0a); end !== -1; end = utf8.indexOf(0x0a, from)) {
    if (!isText(utf8.subarray(from, end))) break;
    from = end + 1;
    line += 1;
  }
  throw new UsageError(`${name}, line ${line}: ${wrongEncoding(utf8.subarray(from))}`);
}

/** Streaming form of {@link utf8Of}; the caller must still validate each line with `lineText`. */
export async function* utf8Chunks(
  source: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array> {
  let start: Uint8Array | undefined = new Uint8Array(0);
  let decoder: TextDecoder | undefined;
  for await (const chunk of source) {
    let bytes = chunk;
    if (start !== undefined) {
      start = Buffer.concat([start, chunk]);
      if (start.length < markBytesMax) continue;
      ({ decoder, rest: bytes } = detectEncoding(start));
      start = undefined;
    }
    yield decoder === undefined ? bytes : fromUtf16(decoder, bytes, { name, stream: true });
  }
  if (start !== undefined) yield utf8Of(start, name);
  if (decoder !== undefined) yield fromUtf16(decoder, new Uint8Array(0), { name });
}

/** Decodes one line. @throws UsageError naming the likely encoding when it is not UTF-8 */
export function lineText(bytes: Uint8Array): string {
  if (isText(bytes)) return Buffer.from(bytes).toString("utf8");
  throw new UsageError(wrongEncoding(bytes));
}

function fromUtf16(
  decoder: TextDecoder,
  bytes: Uint8Array,
  { name, stream = false }: { readonly name: string; readonly stream?: boolean },
): Uint8Array {
  try {
    return Buffer.from(decoder.decode(bytes, { stream }));
  } catch (error) {
    throw new UsageError(`${name} begins as UTF-16 but is damaged or cut off`, error);
  }
}

/** Rejects NUL bytes: lockd's text input has none, and UTF-16 without a mark is full of them. */
function isText(bytes: Uint8Array): boolean {
  return isUtf8(bytes) && !bytes.includes(0);
}

function wrongEncoding(bytes: Uint8Array): string {
  const likely = bytes.includes(0)
    ? "UTF-16 without a byte-order mark, or no text at all"
    : unusedIn1252.some((byte) => bytes.includes(byte))
      ? "the encoding of an old system"
      : "Windows-1252";
  return `this is not UTF-8 but probably ${likely}; save the file as UTF-8`;
}
