/**
 * A worker's directory of payloads: `lockd-work-<machine>-XXXXXX`. The worker holds the lock of a
 * file in it, so that the directory of a killed worker can be found and removed. `machine`
 * identifies the host, boot and container, outside which neither the lock nor the worker's commands
 * are sure to be seen.
 */

import { createHash } from "node:crypto";
import { existsSync, lstatSync, readdirSync, renameSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { hostname } from "node:os";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { ProcessLock } from "../../platform/files/process-lock.ts";
import { writing } from "../../platform/files/replace-file.ts";
import { bootId, namespaceId } from "../../platform/kernel-ids.ts";
import { ensurePrivateDirectory } from "../process/private-directory.ts";
import { environmentsOf, processTable, variableIn } from "../process/process-table.ts";

const lockName = ".lock";

export class PayloadDirectory {
  readonly path: string;
  readonly #owner: number;
  #lock: ProcessLock | undefined;

  private constructor(directory: string, owner: number) {
    this.path = directory;
    this.#owner = owner;
    this.#takeLock();
  }

  /** @throws file_unwritable */
  static async make(parent: string): Promise<PayloadDirectory> {
    const directory = await writing(parent, () => mkdtemp(path.join(parent, namePrefix())));
    return new PayloadDirectory(directory, await ensurePrivateDirectory(directory));
  }

  /** Creates again what a cleaner of /tmp has removed. @throws file_unwritable */
  async restore(): Promise<void> {
    await ensurePrivateDirectory(this.path, this.#owner);
    if (this.#lock !== undefined && !existsSync(path.join(this.path, lockName))) this.#takeLock();
  }

  async remove(): Promise<void> {
    this.#lock?.release();
    await rm(this.path, { recursive: true, force: true });
  }

  /**
   * The file gets its name only when it is locked. Where it cannot be locked, the worker goes on,
   * and nobody removes its directory.
   */
  #takeLock(): void {
    const file = path.join(this.path, lockName);
    this.#lock?.release();
    this.#lock = orUndefined(() => ProcessLock.tryTake(`${file}.new`));
    if (this.#lock !== undefined) orUndefined(() => renameSync(`${file}.new`, file));
  }
}

/**
 * This user's directories of dead workers, except those with a payload that is still in use by a
 * command that has outlived its worker.
 */
export function abandonedDirectories(parent: string): string[] {
  const prefix = namePrefix();
  const dead = (orUndefined(() => readdirSync(parent)) ?? [])
    .filter((name) => name.startsWith(prefix))
    .map((name) => path.join(parent, name))
    .filter((directory) => {
      const found = orUndefined(() => lstatSync(directory));
      return found?.isDirectory() === true && found.uid === (process.getuid?.() ?? found.uid);
    })
    .filter(isUnlocked);
  if (dead.length === 0) return dead;
  const environments = [...environmentsOf(processTable()).values()];
  const payloads = environments.map((entries) => variableIn(entries, "LOCKD_QUEUE_PAYLOAD_PATH"));
  return dead.filter((directory) => !payloads.some((file) => file?.startsWith(`${directory}/`)));
}

/** Has eight hex digits that identify the host, its current boot, and the container. */
function namePrefix(): string {
  const ids = [hostname(), bootId() ?? "", namespaceId("pid") ?? ""];
  return `lockd-work-${createHash("sha256").update(ids.join("\n")).digest("hex").slice(0, 8)}-`;
}

/** False when in doubt. */
function isUnlocked(directory: string): boolean {
  const file = path.join(directory, lockName);
  const lock = existsSync(file) ? orUndefined(() => ProcessLock.tryTake(file)) : undefined;
  lock?.release();
  return lock !== undefined;
}
