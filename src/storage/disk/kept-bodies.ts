/**
 * Keeps bodies that are deleted while a snapshot is open. Each snapshot has a directory, and any
 * process that deletes a body first links it there.
 */

import { randomUUID } from "node:crypto";
import { copyFile, type FileHandle, link, open, readdir, rename, rm } from "node:fs/promises";
import path from "node:path";
import type { BodyStream, ObjectStream } from "../../engine/ports/store.ts";
import { hash } from "../../platform/bytes/checksums.ts";
import { makeStorePart } from "../make-directory.ts";
import { codeOf, storeFailureOf } from "./sqlite-failure.ts";

/** Suffix of the directory of a closed snapshot. */
const over = ".over";

export interface KeptBodies {
  read(name: string): Promise<ObjectStream | undefined>;
  close(): Promise<void>;
}

/** Keeps bodies deleted from now on in a directory below `root`, until the result is closed. */
export async function keepDeleted(root: string): Promise<KeptBodies> {
  const directory = path.join(root, `${process.pid}-${randomUUID()}`);
  makeStorePart(directory);
  return {
    read: (name) => openBody(path.join(directory, hash("sha256", name))),
    // Rename first: a concurrent link into the directory would make its removal fail.
    async close() {
      await rename(directory, directory + over);
      await rm(directory + over, { recursive: true, force: true });
    },
  };
}

/** To be called before the file of a body is deleted. */
export async function keepForReaders(root: string, name: string, file: string): Promise<void> {
  for (const snapshot of await entriesOf(root)) {
    const directory = path.join(root, snapshot);
    if (!isAlive(Number(snapshot.split("-")[0]))) {
      await rm(directory, { recursive: true, force: true });
      continue;
    }
    if (snapshot.endsWith(over)) continue;
    const kept = path.join(directory, hash("sha256", name));
    try {
      await link(file, kept).catch(() => copyFile(file, kept));
    } catch (error) {
      // The body is deleted already, or the snapshot was closed.
      if (codeOf(error) !== "ENOENT") throw error;
    }
  }
}

/** The names in a directory; none when it is not there. */
export async function entriesOf(directory: string): Promise<string[]> {
  try {
    return await readdir(directory);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return [];
    throw storeFailureOf(error, directory);
  }
}

export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return codeOf(error) === "EPERM";
  }
}

const readBytes = 256 * 1024;

/** The file of a body; undefined when there is none. It stays readable when it is deleted. */
export async function openBody(path: string): Promise<ObjectStream | undefined> {
  let file: FileHandle;
  try {
    file = await open(path, "r");
  } catch (error) {
    if (codeOf(error) === "ENOENT" || codeOf(error) === "ENOTDIR") return undefined;
    throw error;
  }
  try {
    const { size } = await file.stat();
    return { size, body: fileBody(file, size) };
  } catch (error) {
    await file.close();
    throw error;
  }
}

function fileBody(file: FileHandle, size: number): BodyStream {
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> => {
    closed ??= file.close();
    return closed;
  };
  const newBuffer = () => Buffer.allocUnsafe(Math.min(readBytes, size));
  async function* iterate(nextBuffer: () => Buffer): AsyncGenerator<Uint8Array> {
    try {
      for (let at = 0; at < size; ) {
        const { bytesRead, buffer } = await file.read({ buffer: nextBuffer() });
        if (bytesRead === 0) return;
        at += bytesRead;
        yield buffer.subarray(0, bytesRead);
      }
    } finally {
      await close();
    }
  }
  const lent = (): AsyncGenerator<Uint8Array> => {
    const buffer = newBuffer();
    return iterate(() => buffer);
  };
  return { [Symbol.asyncIterator]: () => iterate(newBuffer), lent, close };
}
