/** The reader of text for commands, where a file in another encoding is a usage error. */

import { UsageError } from "../../api/usage-error.ts";
import {
  checkedUtf8,
  NotText,
  readText,
  readTextChunks,
  toUtf8Chunks,
} from "../../platform/bytes/text-encoding.ts";
import { utf8Text } from "../../platform/bytes/utf8-text.ts";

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

/** As {@link textChunks}, but the caller checks each line by itself, with `lineText`. */
export function utf8Chunks(source: AsyncIterable<Uint8Array>, name: string) {
  return refusedAsUsage(toUtf8Chunks(source, name));
}

/** Decodes one line; joined files have a mark in front of later lines too. @throws UsageError */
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
