/**
 * The waiter registry of a SQLite store. Like the database, it is read and written synchronously,
 * so that each grant sees the latest waiters.
 */
import * as fs from "node:fs";
import path from "node:path";
// Not the global one: programs replace that in their tests.
import { performance } from "node:perf_hooks";
import { orUndefined } from "../../api/or-undefined.ts";
import { inherit } from "../../platform/files/inherited-access.ts";
import { makeStorePart } from "../../platform/files/make-directory.ts";
import type { ListedWaiter, WaiterRegistry } from "../../ports/waiter-registry.ts";
import {
  decodeEntry,
  encodeEntry,
  entryName,
  leftoverMs,
  readingKeptMs,
  type WaitFilesOptions,
  waitersOf,
  wakeFlags,
} from "./wait-entries.ts";

export class WaitFiles implements WaiterRegistry {
  readonly #options: WaitFilesOptions;
  readonly #woken: () => void;
  readonly #directory: string;
  #ownFile: string | undefined;
  #watcher: fs.FSWatcher | undefined;
  #others: ReturnType<WaiterRegistry["others"]>;
  #readAgainMs = 0;
  readonly #fileOf = new WeakMap<ListedWaiter, string>();

  constructor(options: WaitFilesOptions, woken: () => void) {
    this.#woken = woken;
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
    this.#readAgainMs = startedMs + readingKeptMs(performance.now() - startedMs);
    return this.#others;
  }

  /** Appends a space to the waiter's entry, which its process watches. */
  wake(waiter: ListedWaiter): void {
    orUndefined(() => {
      const fd = fs.openSync(this.#fileOf.get(waiter) ?? "", wakeFlags);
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

  #write(file: string, waiters: readonly ListedWaiter[]): void {
    const text = encodeEntry(waiters, this.#options);
    // A store that was deleted is not made again.
    fs.accessSync(this.#options.root);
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
      this.#woken();
    });
    this.#watcher.on("error", () => {});
  }

  #read(file: string): readonly ListedWaiter[] {
    if (file === this.#ownFile) return [];
    try {
      const entry = decodeEntry(fs.readFileSync(file, "utf8"));
      const atMs = entry?.atMs ?? fs.statSync(file).mtimeMs;
      const ageMs = Math.abs(this.#options.clock.wallMs() - atMs);
      if (ageMs > leftoverMs) this.#remove(file);
      const waiters = waitersOf(file, entry, ageMs);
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
