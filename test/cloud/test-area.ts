/** The new prefix or directory that one run works in, and deletes afterwards. */
import { randomUUID } from "node:crypto";
import { mkdir, rm, stat } from "node:fs/promises";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { deleteNamesMax } from "../../src/features/shared-log/storage/blobs/blobs.ts";
import { kindAt } from "../../src/platform/files/file-systems.ts";
import { parseStoreUrl } from "../../src/storage/store-url.ts";
import { blobsOf, type SharedStore, storeBelow } from "../support/shared-stores.ts";

/** A write that was under way when its process was killed may still land. */
const lateWritesMs = 1_000;
const deleteAttemptsMax = 5;

export class TestArea {
  readonly store: SharedStore;
  /** False as long as there is certainly nothing to delete. */
  isUsed = false;
  readonly #name = `lockd-test-${randomUUID()}`;
  readonly #parent: SharedStore;
  readonly #directory: string | undefined;

  constructor(parent: SharedStore) {
    const url = parseStoreUrl(parent.url);
    this.store = storeBelow(parent, this.#name);
    this.#parent = parent;
    this.#directory = url.kind === "disk" ? path.join(url.directory, this.#name) : undefined;
  }

  /**
   * Tries each right once, so that a mistake gives one error in place of hundreds of failed tests.
   * @returns a remark, if any
   */
  async create(signal: AbortSignal): Promise<string | undefined> {
    if (this.#directory !== undefined) return await this.#createDirectory(this.#directory);
    const blobs = await blobsOf(this.#parent);
    try {
      const name = `${this.#name}/probe`;
      await blobs.list(`${this.#name}/`, undefined, signal);
      this.isUsed = true;
      const created = await blobs.create(name, Buffer.from("probe"), signal);
      if (!created.made) throw new Error(`${blobs.label} cannot be written: ${created.why}`);
      await blobs.get(name, undefined, signal);
      await blobs.delete([name], signal);
      return undefined;
    } finally {
      await blobs.close();
    }
  }

  async delete(): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        await sleep(lateWritesMs);
        if (this.#directory === undefined) return await this.#deleteObjects();
        return await rm(this.#directory, { recursive: true, force: true });
      } catch (error) {
        if (attempt === deleteAttemptsMax) throw error;
      }
    }
  }

  async #createDirectory(directory: string): Promise<string | undefined> {
    const parent = path.dirname(directory);
    const found = await stat(parent).catch(() => undefined);
    if (!found?.isDirectory()) throw new Error(`${parent} is not a directory; is it mounted?`);
    await mkdir(directory);
    this.isUsed = true;
    const { trait } = await kindAt(parent);
    return trait === "network" ? undefined : `${parent} is not a network mount`;
  }

  async #deleteObjects(): Promise<void> {
    const blobs = await blobsOf(this.#parent);
    try {
      let next: string | undefined;
      do {
        const page = await blobs.list(`${this.#name}/`, next);
        const names = page.blobs.map(({ name }) => name);
        while (names.length > 0) await blobs.delete(names.splice(0, deleteNamesMax));
        next = page.next;
      } while (next !== undefined);
      const { blobs: left } = await blobs.list(`${this.#name}/`);
      if (left.length > 0) throw new Error("objects are still listed after their deletion");
    } finally {
      await blobs.close();
    }
  }
}
