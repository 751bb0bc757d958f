/** Contents of local files as JSON strings, streamed. */
import { failure } from "../../../../api/errors.ts";
import { utf8Text } from "../../../../platform/bytes/buffers.ts";
import { base64Chunks } from "../../../../platform/bytes/chunks.ts";
import { markOf, NotText, readTextChunks } from "../../../../platform/bytes/text-encoding.ts";
import type { FileValue } from "./built-value.ts";

/** Opens a local file; called once or twice for each file value. */
export type OpenFile = (file: string) => AsyncIterable<Uint8Array>;

const quoteMark = Buffer.from('"');

/** Streams a file as one JSON string. @throws invalid_document if a text file is not text */
export async function* fileString(value: FileValue, open: OpenFile): AsyncGenerator<Uint8Array> {
  const asText = value.mode === "text" || (value.mode === "auto" && (await isText(value, open)));
  yield quoteMark;
  yield* asText ? escapedText(value, open) : base64Chunks(open(value.file));
  yield quoteMark;
}

/** Audio samples can begin like the mark of UTF-16. Such text has ASCII, and no control codes. */
async function isText({ file }: FileValue, open: OpenFile): Promise<boolean> {
  let isWide: boolean | undefined;
  let hasAscii = false;
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for await (const chunk of open(file)) {
      isWide ??= markOf(chunk)?.startsWith("utf-16") === true;
      yield chunk;
    }
  }
  try {
    for await (const utf8 of readTextChunks(bytes(), file)) {
      const text = isWide ? utf8Text(utf8) : " ";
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
    for await (const utf8 of readTextChunks(open(file), file)) {
      yield Buffer.from(JSON.stringify(utf8Text(utf8)).slice(1, -1));
    }
  } catch (error) {
    if (!(error instanceof NotText)) throw error;
    const detail = `${error.message} (base64file: takes any bytes)`;
    throw failure("invalid_document", detail, { cause: error });
  }
}
