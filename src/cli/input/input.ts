/** Command input from files, pipes and standard input. */

import { createReadStream } from "node:fs";
import { type FileHandle, open, readFile } from "node:fs/promises";
import type { ReplayableBody } from "../../api/bodies.ts";
import { emptyInput, UsageError, unreadableFile } from "../../api/usage-error.ts";
import { fileBody } from "../../platform/body-spool.ts";
import { readAll } from "../../platform/bytes/chunks.ts";

/** A file, or standard input when the argument is `-` or missing. */
export interface CommandInput {
  readonly name: string;
  readonly bytes: () => Promise<Uint8Array>;
  readonly stream: () => AsyncIterable<Uint8Array>;
}

/** @throws UsageError (from its readers) when the file cannot be read */
export function commandInput(argument: string | undefined): CommandInput {
  if (argument === undefined || argument === "-") {
    return { name: "stdin", bytes: () => readAll(process.stdin), stream: () => process.stdin };
  }
  return {
    name: argument,
    bytes: () =>
      readFile(argument).catch((error: unknown) => {
        throw unreadableFile(argument, error);
      }),
    stream: async function* () {
      try {
        yield* createReadStream(argument) as AsyncIterable<Uint8Array>;
      } catch (error) {
        throw unreadableFile(argument, error);
      }
    },
  };
}

/** A file opened for upload. A regular file can be resent, up to its size when opened. */
export interface FileBody {
  /** Pipes and standard input cannot be read twice, so they are not a `ReplayableBody`. */
  readonly body: AsyncIterable<Uint8Array> | ReplayableBody;
  /** Bytes, when known beforehand. */
  readonly size: number | undefined;
  close(): Promise<void>;
}

/** Opens `file`, or standard input for `-`. @throws UsageError when it cannot be read */
export async function openFileBody(file: string): Promise<FileBody> {
  if (file === "-") {
    const body = await nonEmpty(process.stdin, "stdin");
    // An undrained pipe would keep the process waiting for its writer.
    return { body, size: undefined, close: async () => void process.stdin.destroy() };
  }
  let handle: FileHandle | undefined;
  try {
    handle = await open(file, "r");
    const found = await handle.stat();
    if (found.isDirectory()) throw new UsageError(`${file} is a directory, not a file`);
    const opened = handle;
    const close = (): Promise<void> => opened.close();
    if (!found.isFile()) {
      const stream = opened.createReadStream({ autoClose: false }) as AsyncIterable<Uint8Array>;
      // An empty pipe suggests that its writer failed; /dev/null is empty on purpose.
      const body = found.isFIFO() ? await nonEmpty(stream, file) : stream;
      return { body, size: undefined, close };
    }
    const cut = () => new UsageError(`${file} became shorter while it was sent`);
    return { body: fileBody(opened, found.size, cut), size: found.size, close };
  } catch (error) {
    await handle?.close();
    throw error instanceof UsageError ? error : unreadableFile(file, error);
  }
}

/** Waits for the first chunk, then returns the whole stream. @throws UsageError when it is empty */
export async function nonEmpty(
  source: AsyncIterable<Uint8Array>,
  name: string,
): Promise<AsyncIterable<Uint8Array>> {
  const chunks = source[Symbol.asyncIterator]();
  const first = await chunks.next();
  if (first.done === true) throw emptyInput(name);
  return (async function* () {
    try {
      yield first.value;
      yield* { [Symbol.asyncIterator]: () => chunks };
    } finally {
      await chunks.return?.();
    }
  })();
}
