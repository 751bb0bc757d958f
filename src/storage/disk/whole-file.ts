/** Files that appear whole or not at all: written under a temporary name, synced and renamed. */

import { randomUUID } from "node:crypto";
import { type FileHandle, open, rename, rm, stat } from "node:fs/promises";
import path from "node:path";
import { inherit } from "../inherited-access.ts";
import { GatheredWrites } from "./gathered-writes.ts";
import { entriesOf, isAlive } from "./kept-bodies.ts";
import { storeFailureOf } from "./sqlite-failure.ts";

/** A temporary file unmodified for this long cannot belong to a running write. */
const temporaryAgeMs = 60 * 60_000;

interface Places {
  readonly target: string;
  /** An existing directory on the target's file system that holds nothing but temporary files. */
  readonly temporaries: string;
}

/**
 * Returns the size. Nothing is left when it rejects. The new name is durable only after its
 * directory is synced. @throws StoreFailure, or what the source threw
 */
export async function writeWhole(
  { target, temporaries }: Places,
  source: AsyncIterable<Uint8Array>,
  signal?: AbortSignal,
): Promise<number> {
  const failed = (error: unknown): never => {
    throw storeFailureOf(error, path.dirname(temporaries));
  };
  const temporary = path.join(temporaries, `${process.pid}-${randomUUID()}`);
  try {
    const handle = await open(temporary, "wx", 0o600).catch(failed);
    inherit(handle.fd, temporary);
    const size = await fill(handle, source, failed, signal);
    await rename(temporary, target).catch(failed);
    return size;
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** Writes, syncs and closes. Only errors of the file go through `failed`, not the source's. */
async function fill(
  handle: FileHandle,
  source: AsyncIterable<Uint8Array>,
  failed: (error: unknown) => never,
  signal: AbortSignal | undefined,
): Promise<number> {
  const writes = new GatheredWrites(handle);
  let size = 0;
  try {
    for await (const chunk of source) {
      signal?.throwIfAborted();
      size += chunk.length;
      await writes.add(chunk).catch(failed);
    }
    await writes.end().catch(failed);
    signal?.throwIfAborted();
    await handle.datasync().catch(failed);
    return size;
  } finally {
    await writes.free();
    await handle.close();
  }
}

/** Removes the temporary files of processes that crashed. */
export async function removeAbandoned(temporaries: string, nowMs: number): Promise<void> {
  for (const name of await entriesOf(temporaries)) {
    const file = path.join(temporaries, name);
    const age = await stat(file).then(
      ({ mtimeMs }) => nowMs - mtimeMs,
      () => 0,
    );
    const owner = Number(name.split("-")[0]);
    if (age > temporaryAgeMs || !isAlive(owner)) await rm(file, { force: true });
  }
}
