/**
 * The wait board of a directory store, on which processes show their waiters to each other.
 * `waiting/` has one file, a post, for each process with waiters. A post that is not rewritten
 * belongs to a process that was killed or stopped.
 */
import { randomUUID } from "node:crypto";
import * as fs from "node:fs/promises";
import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { Clock } from "../../../engine/ports/clock.ts";
import { type PostedWaiter, repostMs, type WaitBoard } from "../../../engine/ports/wait-board.ts";

/** An older post is not shown. */
const freshMs = 5 * repostMs;

/** An older file is deleted by any process that reads the board or removes its own post. */
const leftoverMs = 60_000;

/** How many posts a process checks when it leaves, so that many do not all read each other's. */
const sweptMax = 16;

/** A post or its draft. Nothing else in the directory is read or deleted. */
const postName = /^[0-9a-f-]{36}\.json(\.new)?$/;

interface Post {
  readonly atMs: number;
  readonly waiters: readonly PostedWaiter[];
}

interface WaitFilesOptions {
  /** The store's directory. */
  readonly root: string;
  readonly clock: Pick<Clock, "wallMs">;
  /** An encrypted store hides owners, so its waiters go by their process id. */
  readonly hidesOwners: boolean;
}

export class WaitFiles implements WaitBoard {
  readonly #options: WaitFilesOptions;
  readonly #directory: string;
  readonly #file: string;

  constructor(options: WaitFilesOptions) {
    this.#options = options;
    this.#directory = path.join(options.root, "waiting");
    this.#file = path.join(this.#directory, `${randomUUID()}.json`);
  }

  async post(waiters: readonly PostedWaiter[]): Promise<void> {
    // After a failure the next post tries again.
    await (waiters.length === 0 ? this.#removeOwnPost() : this.#write(waiters)).catch(() => {});
  }

  async others(): Promise<readonly PostedWaiter[] | undefined> {
    try {
      const names = (await fs.readdir(this.#directory)).filter((name) => postName.test(name));
      const files = names.map((name) => path.join(this.#directory, name));
      const posts: (readonly PostedWaiter[])[] = [];
      for (const file of files) if (file !== this.#file) posts.push(await this.#read(file));
      return posts.flat();
    } catch (error) {
      return (error as NodeJS.ErrnoException).code === "ENOENT" ? [] : undefined;
    }
  }

  async #write(provided: readonly PostedWaiter[]): Promise<void> {
    const { root, clock, hidesOwners } = this.#options;
    const owner = `process ${process.pid}`;
    const waiters = hidesOwners ? provided.map((one) => ({ ...one, owner })) : provided;
    const { inherit } = await import("../../../storage/inherited-access.ts");
    const { makeStorePart } = await import("../../../storage/make-directory.ts");
    // A store that was deleted is not made again.
    await fs.access(root);
    makeStorePart(this.#directory);
    const draft = `${this.#file}.new`;
    const file = await fs.open(draft, "wx", 0o600);
    try {
      inherit(file.fd, draft);
      await file.writeFile(JSON.stringify({ atMs: clock.wallMs(), waiters } satisfies Post));
      await file.close();
      await fs.rename(draft, this.#file);
    } catch (error) {
      await Promise.allSettled([file.close(), fs.rm(draft)]);
      throw error;
    }
  }

  async #read(file: string): Promise<readonly PostedWaiter[]> {
    const ageOf = (atMs: number): number => Math.abs(this.#options.clock.wallMs() - atMs);
    try {
      const text = await fs.readFile(file, "utf8");
      // A crash may have left it empty.
      const post = orUndefined(() => JSON.parse(text) as Post);
      const ageMs = ageOf(post?.atMs ?? (await fs.stat(file)).mtimeMs);
      if (ageMs > leftoverMs) await this.#remove(file);
      const isShown = post !== undefined && ageMs <= freshMs && file.endsWith(".json");
      return isShown ? post.waiters.filter(isWaiter) : [];
    } catch {
      // The post was removed meanwhile.
      return [];
    }
  }

  /** Removes this post, and those of killed processes: on many stores nobody reads the board. */
  async #removeOwnPost(): Promise<void> {
    await this.#remove(this.#file).catch(async () => {
      const names = (await fs.readdir(this.#directory)).filter((name) => postName.test(name));
      for (const name of names.slice(0, sweptMax))
        await this.#read(path.join(this.#directory, name));
    });
  }

  /** Also removes the directory; that fails unless this was its last file. */
  async #remove(file: string): Promise<void> {
    await fs.rm(file, { force: true });
    await fs.rmdir(this.#directory);
  }
}

function isWaiter({ name, owner, sinceUnixMs }: PostedWaiter): boolean {
  return typeof name === "string" && typeof owner === "string" && Number.isFinite(sinceUnixMs);
}
