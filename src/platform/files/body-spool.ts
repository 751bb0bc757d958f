/** Buffers a request body that can be read only once, so that a retry can send it again. */
import { type FileHandle, open, unlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ReplayableBody } from "../../api/bodies.ts";
import { closeWhenForgotten } from "../close-when-forgotten.ts";
import { tmpdirAdvice, unwritable, writableTmpdir } from "./replace-file.ts";

/** One-shot bodies up to this size are kept in memory for a retry, longer ones in a file. */
const bufferedBodyBytesMax = 4 * 1024 * 1024;

/** Bytes read from a file at a time. */
const readBytes = 256 * 1024;

/** A buffered body that can be sent several times. */
export interface SpooledBody {
  readonly body: Uint8Array | ReplayableBody;
  /** Frees its temporary file, if it has one. */
  dispose(): Promise<void>;
}

/**
 * Buffers a one-shot body so that it can be sent again: in memory up to `bytesMax` (4 MiB),
 * otherwise in a temporary file that is unlinked at once, so that a crash leaves nothing behind.
 */
export async function spoolBody(
  source: AsyncIterable<Uint8Array>,
  bytesMax = bufferedBodyBytesMax,
): Promise<SpooledBody> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  let file: FileHandle | undefined;
  try {
    for await (const chunk of source) {
      bytes += chunk.byteLength;
      if (file === undefined && bytes <= bytesMax) {
        // The source may reuse its buffer.
        chunks.push(Buffer.from(chunk));
        continue;
      }
      file ??= await openUnnamed(writableTmpdir());
      await writeFile(file, [...chunks.splice(0), chunk]).catch((error: unknown) => {
        throw unwritable(`a temporary file in ${tmpdir()}`, error, tmpdirAdvice);
      });
    }
  } catch (error) {
    await file?.close();
    throw error;
  }
  if (file === undefined) return { body: Buffer.concat(chunks), dispose: () => Promise.resolve() };
  const truncatedError = () => new Error("the temporary file of the body became shorter");
  return { body: fileBody(file, bytes, truncatedError), dispose: closeWhenForgotten(file) };
}

/** Opens a private temporary file and unlinks it at once. */
export async function openUnnamed(directory = tmpdir()): Promise<FileHandle> {
  const { randomUUID } = process.getBuiltinModule("node:crypto");
  const path = join(directory, `lockd-body-${randomUUID()}`);
  const file = await open(path, "wx+", 0o600);
  await unlink(path);
  return file;
}

/**
 * The first `size` bytes of an open file; `truncatedError` makes the error for a file that has
 * shrunk.
 */
export function fileBody(
  file: FileHandle,
  size: number,
  truncatedError: () => Error,
): ReplayableBody {
  return {
    replayable: true,
    size,
    async *[Symbol.asyncIterator]() {
      for (let position = 0; position < size;) {
        const length = Math.min(readBytes, size - position);
        const buffer = Buffer.allocUnsafe(length);
        const { bytesRead } = await file.read(buffer, 0, length, position);
        if (bytesRead === 0) throw truncatedError();
        position += bytesRead;
        yield buffer.subarray(0, bytesRead);
      }
    },
  };
}
