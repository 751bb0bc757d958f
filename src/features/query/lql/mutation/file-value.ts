/** Contents of local files as JSON strings, streamed. */
import { failure } from "../../../../api/errors.ts";
import { utf8Text } from "../../../../platform/bytes/buffers.ts";
import { base64Chunks } from "../../../../platform/bytes/chunks.ts";
import {
  type Encoding,
  encodingOf,
  NotText,
  readTextChunks,
} from "../../../../platform/bytes/text-encoding.ts";
import type { FileValue } from "./built-value.ts";

/** Opens a local file; called once or twice for each file value. */
export type OpenFile = (file: string) => AsyncIterable<Uint8Array>;

const quoteMark = Buffer.from('"');
const utf8Mark = Buffer.from("\ufeff");

/** Streams a file as one JSON string. @throws invalid_document if a text file is not text */
export async function* fileString(value: FileValue, open: OpenFile): AsyncGenerator<Uint8Array> {
  const asText = value.mode === "text" || (value.mode === "auto" && (await isText(value, open)));
  yield quoteMark;
  yield* asText ? escapedText(value, open) : base64Chunks(open(value.file));
  yield quoteMark;
}

/**
 * Reads a file as text. Its content is arbitrary, so only a byte-order mark distinguishes UTF-16 or
 * UTF-32 from binary data with zero bytes. `onEncoding` is called before the first chunk.
 * @throws NotText
 */
function textOf(file: string, open: OpenFile, onEncoding?: (found: Encoding) => void) {
  async function* marked(): AsyncGenerator<Uint8Array> {
    let encoding: Encoding | undefined;
    for await (const chunk of open(file)) {
      if (encoding === undefined) {
        encoding = encodingOf(chunk);
        onEncoding?.(encoding);
        if (encoding.markBytes === 0) yield utf8Mark;
      }
      yield chunk;
    }
  }
  return readTextChunks(marked(), file);
}

/**
 * Audio samples can begin like a byte-order mark. Real text has some ASCII and few control codes.
 */
async function isText({ file }: FileValue, open: OpenFile): Promise<boolean> {
  let isWide = false;
  let hasAscii = false;
  try {
    for await (const utf8 of textOf(file, open, ({ unitBytes, markBytes }) => {
      isWide = unitBytes > 1 && markBytes > 0;
    })) {
      if (!isWide) continue;
      const text = utf8Text(utf8);
      if (/[^\P{Cc}\t\n\f\r]|\p{Noncharacter_Code_Point}/u.test(text)) return false;
      hasAscii ||= /[\n -~]/.test(text);
    }
  } catch (error) {
    if (error instanceof NotText) return false;
    throw error;
  }
  return !isWide || hasAscii;
}

async function* escapedText({ file }: FileValue, open: OpenFile): AsyncGenerator<Uint8Array> {
  try {
    for await (const utf8 of textOf(file, open)) {
      yield Buffer.from(JSON.stringify(utf8Text(utf8)).slice(1, -1));
    }
  } catch (error) {
    if (!(error instanceof NotText)) throw error;
    const detail = `${error.message} (base64file: takes any bytes)`;
    throw failure("invalid_document", detail, { cause: error });
  }
}
