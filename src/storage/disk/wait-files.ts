/**
 * The waiter registry of a directory store, on which processes show their waiters to each other.
 * `waiting/` has one file, an entry, for each process with waiters. An entry that is not rewritten
 * belongs to a process that was killed or stopped. Like the store's SQLite, it is read and written
 * synchronously, because a grant is decided in one step.
 */
import * as fs from "node:fs";
import path from "node:path";
// Not the global one: programs replace that in their tests.
import { performance } from "node:perf_hooks";
import { orUndefined } from "../../api/or-undefined.ts";
import { inherit } from "../../platform/files/inherited-access.ts";
import { makeStorePart } from "../../platform/files/make-directory.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import {
  entryValidMs,
  type ListedWaiter,
  type WaiterRegistry,
} from "../../ports/waiter-registry.ts";

/** An older file is deleted by any process that reads the registry. */
const leftoverMs = 60_000;

/**
 * The registry is read again after so many times the last reading's duration, within these bounds.
 */
const reread = { times: 20, msMin: 1, msMax: 100 };

/** An entry or its draft. Nothing else in the directory is read or deleted. */
const entryName = /^[0-9a-f-]{36}\.json(\.new)?$/;

interface Entry {
  readonly atMs: number;
  readonly waiters: readonly ListedWaiter[];
}

interface WaitFilesOptions {
  /** The store's directory. */
  readonly root: string;
  readonly clock: Pick<Clock, "wallMs">;
  readonly random: Pick<Random, "uuid">;
  /** An encrypted store hides owners, so its waiters go by their process id. */
  readonly hidesOwners: boolean;
  readonly woken: () => void;
}

export class WaitFiles implements WaiterRegistry {
  readonly #options: WaitFilesOptions;
  readonly #directory: string;
  #ownFile: string | undefined;
  #watcher: fs.FSWatcher | undefined;
  #others: ReturnType<WaiterRegistry["others"]>;
  #readAgainMs = 0;
  readonly #fileOf = new WeakMap<ListedWaiter, string>();

  constructor(options: WaitFilesOptions) {
    this.#options = options;
    this.#directory = path.join(options.root, "waiting");
  }

  publish(waiters: readonly ListedWaiter[]): void {
    this.#ownFile ??= path.join(this.#directory, `${this.#options.random.uuid()}.json`);
    const file = this.#ownFile;
    this.#watcher?.close();
    // After a failure the next entry tries again.
    orUndefined(() => (waiters.length === 0 ? this.#remove(file) : this.#write(file, waiters)));
  }

  others(): ReturnType<WaiterRegistry["others"]> {
    const startedMs = performance.now();
    if (startedMs < this.#readAgainMs) return this.#others;
    const names = orUndefined(() => this.#names());
    const waiters = names?.flatMap((name) => this.#read(path.join(this.#directory, name)));
    this.#others = waiters && Map.groupBy(waiters, ({ name }) => name);
    const keptMs = (performance.now() - startedMs) * reread.times;
    this.#readAgainMs = startedMs + Math.min(Math.max(keptMs, reread.msMin), reread.msMax);
    return this.#others;
  }

  /** Appends a space to the waiter's entry, which its process watches. */
  wake(waiter: ListedWaiter): void {
    const { O_WRONLY, O_APPEND, O_NOFOLLOW } = fs.constants;
    orUndefined(() => {
      const fd = fs.openSync(this.#fileOf.get(waiter) ?? "", O_WRONLY | O_APPEND | O_NOFOLLOW);
      orUndefined(() => fs.writeSync(fd, " "));
      fs.closeSync(fd);
    });
  }

  #names(): readonly string[] {
    // Most of the time nobody waits, and an error costs far more than this check.
    if (!fs.existsSync(this.#directory)) return [];
    try {
      return fs.readdirSync(this.#directory).filter((name) => entryName.test(name));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
      throw error;
    }
  }

  #write(file: string, provided: readonly ListedWaiter[]): void {
    const { root, clock, hidesOwners, woken } = this.#options;
    const owner = `process ${process.pid}`;
    const waiters = hidesOwners ? provided.map((one) => ({ ...one, owner })) : provided;
    const text = JSON.stringify({ atMs: clock.wallMs(), waiters } satisfies Entry);
    // A store that was deleted is not made again.
    fs.accessSync(root);
    const draft = `${file}.new`;
    const create = (): number => {
      makeStorePart(this.#directory);
      return fs.openSync(draft, "wx", 0o600);
    };
    // The last process to leave may have removed the directory between the two steps.
    const fd = orUndefined(create) ?? create();
    try {
      inherit(fd, draft);
      fs.writeFileSync(fd, text);
      fs.renameSync(draft, file);
    } catch (error) {
      fs.rmSync(draft, { force: true });
      throw error;
    } finally {
      fs.closeSync(fd);
    }
    // Without this watcher, the store's own finds the commit, only later.
    this.#watcher = fs.watch(file, { persistent: false }, () => {
      this.#readAgainMs = 0;
      woken();
    });
    this.#watcher.on("error", () => {});
  }

  #read(file: string): readonly ListedWaiter[] {
    if (file === this.#ownFile) return [];
    try {
      const text = fs.readFileSync(file, "utf8");
      // A crash may have left it empty.
      const entry = orUndefined(() => JSON.parse(text) as Entry);
      const atMs = entry?.atMs ?? fs.statSync(file).mtimeMs;
      const ageMs = Math.abs(this.#options.clock.wallMs() - atMs);
      if (ageMs > leftoverMs) this.#remove(file);
      const isValid = entry !== undefined && ageMs <= entryValidMs && file.endsWith(".json");
      const waiters = isValid ? entry.waiters.filter(isWaiter) : [];
      for (const waiter of waiters) this.#fileOf.set(waiter, file);
      return waiters;
    } catch {
      // The entry was removed meanwhile.
      return [];
    }
  }

  /** Also removes the directory; that fails unless this was its last file. */
  #remove(file: string): void {
    fs.rmSync(file, { force: true });
    fs.rmdirSync(this.#directory);
  }
}

function isWaiter({ name, owner, sinceUnixMs }: ListedWaiter): boolean {
  return typeof name === "string" && typeof owner === "string" && Number.isFinite(sinceUnixMs);
}
