/** Atomic replacement of the files that commands write. */

import { accessSync, constants } from "node:fs";
import { open, realpath, rename, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { messageOf } from "../system-errors.ts";
import { isWindows } from "../windows.ts";
import { knownConfigDirectory } from "./home-directory.ts";
import { withFile } from "./mount-files.ts";

export type Content = Uint8Array | string | AsyncIterable<Uint8Array | string>;

/**
 * Writes a file atomically. Without `mode`, an existing file keeps its mode; a new one gets 0600.
 * The new content survives a power cut once this resolves, unless `durable` is false, as it is for
 * output and caches.
 * @throws file_unwritable, errors of `content`
 */
export async function replaceFile(
  file: string,
  content: Content,
  { mode, durable = true }: { readonly mode?: number; readonly durable?: boolean } = {},
): Promise<void> {
  const replacement = await openReplacement(file, mode);
  try {
    if (typeof content === "string" || content instanceof Uint8Array) {
      await replacement.write(content);
    } else {
      for await (const chunk of content) await replacement.write(chunk);
    }
    if (durable) await replacement.sync();
    await replacement.commit();
  } finally {
    await replacement.abandon();
  }
}

/**
 * Opens a temporary file that replaces `file` on commit. For a symlink, its target is replaced.
 * Anything but a regular file (a terminal, a pipe, /dev/null) is written directly. Writing, syncing
 * and committing may throw file_unwritable.
 */
export async function openReplacement(file: string, requestedMode?: number) {
  const found = await stat(file).catch(() => undefined);
  const mode = requestedMode ?? (found === undefined ? 0o600 : found.mode & 0o777);
  const isFile = found === undefined || found.isFile();
  const destination =
    found === undefined || !isFile ? file : await writing(file, () => realpath(file));
  // Random, not the process id: containers reuse the same pid, also after a kill.
  const { randomUUID } = process.getBuiltinModule("node:crypto");
  const temporary = `${destination}.tmp-${randomUUID().slice(0, 8)}`;
  const handle = await writing(file, () =>
    isFile ? open(temporary, "wx", mode) : open(file, "w"),
  );
  let isDurable = false;
  let isOver = false;
  return {
    write: (bytes: Uint8Array | string) => writing(file, () => handle.appendFile(bytes)),
    /** Syncs the content, and makes `commit` sync the rename. Returns the temporary path. */
    async sync(): Promise<string | undefined> {
      if (!isFile) return undefined;
      await writing(file, () => handle.sync());
      isDurable = true;
      return temporary;
    },
    /** Renames the temporary file into destination. */
    async commit(): Promise<void> {
      await writing(file, async () => {
        // After `sudo lockd …` the owner must still be able to read the file. Only root may.
        const owner = found ?? (await settingsOwner(file));
        if (isFile && owner) await handle.chown(owner.uid, owner.gid).catch(() => {});
        if (isFile) await handle.chmod(mode);
        await handle.close();
        if (isFile) await rename(temporary, destination);
        if (!isFile || !isDurable) return;
        await syncDirectoryIfAble(path.dirname(destination));
      });
      isOver = true;
    },
    /** Leaves the file as it was; does nothing after a commit. */
    async abandon(): Promise<void> {
      if (isOver) return;
      isOver = true;
      await handle.close();
      if (isFile) await rm(temporary, { force: true });
    },
  };
}

/**
 * The owner for a file that root creates in a user's config directory: that user, who must read it.
 */
async function settingsOwner(file: string) {
  if (process.geteuid?.() !== 0) return undefined;
  const directory = orUndefined(() => knownConfigDirectory(process.env));
  if (directory !== path.resolve(file, "..")) return undefined;
  return await stat(directory).catch(() => undefined);
}

/** The error for a failed write; it names the requested file, not the temporary one. */
export function unwritable(file: string, cause: unknown, advice = ""): Error {
  const { syscall } = cause as NodeJS.ErrnoException;
  const message = messageOf(cause);
  // Cut off Node's syscall and path, which may be that of the temporary file.
  const reason = syscall === undefined ? message : message.split(`, ${syscall}`)[0];
  return failure("file_unwritable", `${file} cannot be written: ${reason}${advice}`, { cause });
}

export const tmpdirAdvice = "; set TMPDIR to a writable directory";

/** The temporary directory, which a read-only container may lack. @throws file_unwritable */
export function writableTmpdir(): string {
  try {
    accessSync(tmpdir(), constants.W_OK);
    return tmpdir();
  } catch (error) {
    throw unwritable(`the temporary directory ${tmpdir()}`, error, tmpdirAdvice);
  }
}

/** Runs a step of writing to `file`. @throws file_unwritable */
export async function writing<T>(file: string, step: () => T | Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (error) {
    throw unwritable(file, error);
  }
}

/** Makes a rename or a new file in the directory durable. */
export async function syncDirectory(directory: string): Promise<void> {
  // Windows refuses. NTFS logs changes of names in order, and the commit's sync writes that log.
  if (isWindows()) return;
  await withFile(directory, "r", (handle) => handle.sync());
}

/** Some shares cannot sync a directory, and a user may write one without the right to read it. */
export async function syncDirectoryIfAble(directory: string): Promise<void> {
  await syncDirectory(directory).catch((error: NodeJS.ErrnoException) => {
    if (!["EINVAL", "ENOTSUP", "EACCES"].includes(error.code ?? "")) throw error;
  });
}
