/** Command input from files, pipes and standard input. */

import { createReadStream, statSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import type { ReplayableBody } from "../../api/bodies.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { emptyInput, UsageError, unreadableFile } from "../../api/usage-error.ts";
import { fileBody } from "../../platform/files/body-spool.ts";
import { note } from "../output/output.ts";
import { shellLine } from "../output/suggestions.ts";

/** A file, or standard input when the argument is `-` or missing. */
export interface CommandInput {
  readonly name: string;
  readonly stream: () => AsyncIterable<Uint8Array>;
}

/** True for a JSON object or array, which nobody means as the name of a file. */
export function isJsonText(word: string): boolean {
  return /^\s*(\{.*\}|\[.*\])\s*$/s.test(word);
}

/** The error for JSON that stands where the name of a file belongs. */
export function jsonAsFileName(text: string, advice?: string): UsageError {
  const fix = advice ?? `write -d ${shellLine([text]) ?? "TEXT"}`;
  return new UsageError(`JSON is given in place of the name of a file; ${fix}`);
}

function unreadableInput(file: string, cause: unknown, textAdvice?: string): UsageError {
  return isJsonText(file) ? jsonAsFileName(file, textAdvice) : unreadableFile(file, cause);
}

/** What to write instead, if the text of `--data` names a file or standard input, as for curl. */
export function fileAdvice(data: string): string | undefined {
  const file = data.replace(/^@/, "");
  if (file !== "-" && !orUndefined(() => statSync(file).isFile())) return undefined;
  const what = file === "-" ? "standard input" : "that file";
  return `-d takes the text itself; to read ${what}, write -f ${shellLine([file]) ?? "FILE"}`;
}

/** Any text is valid content, so only the spellings `-d @FILE` and `-d -` get a warning. */
export function noteFileAsData(data: string | undefined): void {
  const advice = data?.startsWith("@") || data === "-" ? fileAdvice(data) : undefined;
  if (advice !== undefined) note(`warning: ${advice}`);
}

/**
 * @param textAdvice how to give a text in place of the file, if not with `-d`
 * @throws UsageError (from its readers) when the file cannot be read
 */
export function commandInput(argument: string | undefined, textAdvice?: string): CommandInput {
  if (argument === undefined || argument === "-") {
    if (argument === undefined && process.stdin.isTTY) {
      note("reading standard input until Ctrl-D; or give a text with -d, or a file with -f");
    }
    return { name: "stdin", stream: () => process.stdin };
  }
  return {
    name: argument,
    stream: async function* () {
      try {
        yield* createReadStream(argument) as AsyncIterable<Uint8Array>;
      } catch (error) {
        throw unreadableInput(argument, error, textAdvice);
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
    throw error instanceof UsageError ? error : unreadableInput(file, error);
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
