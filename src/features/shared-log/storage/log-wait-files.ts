/**
 * The waiter registry of a shared log in a directory. Its mount may hang, so the engine gets the
 * last reading, and the files are read and written in the background, one step at a time.
 */
import path from "node:path";
// Not the global ones: programs replace those in their tests.
import { performance } from "node:perf_hooks";
import { clearInterval, setInterval } from "node:timers";
import { accessIn, grant } from "../../../platform/files/inherited-access.ts";
import { makeOneDirectory } from "../../../platform/files/make-directory.ts";
import { withinLimit } from "../../../platform/files/mount-calls.ts";
import * as files from "../../../platform/files/mount-files.ts";
import { unless } from "../../../platform/files/sqlite-failure.ts";
import type {
  ListedWaiter,
  OpenWaiterRegistry,
  WaiterRegistry,
} from "../../../ports/waiter-registry.ts";
import {
  decodeEntry,
  encodeEntry,
  entryName,
  leftoverMs,
  readingKeptMs,
  type WaitFilesOptions,
  waitersOf,
  wakeFlags,
} from "../../../storage/disk/wait-entries.ts";

/**
 * How often a process with waiters checks whether its entry has grown; NFS responds from its cache.
 * Starting a file watcher would be a synchronous call.
 */
const wakePollMs = 20;

/** After this time, calls go on with the reading before. */
const readingMsMax = 1_000;

export class LogWaitFiles implements WaiterRegistry {
  readonly #options: WaitFilesOptions;
  readonly #directory: string;
  readonly #ownFile: string;
  readonly #fileOf = new WeakMap<ListedWaiter, string>();
  /** The steps to come, by purpose. A step replaces its like, so an outage piles up none. */
  readonly #steps = new Map<string, () => Promise<void>>();
  #isWorking = false;
  #ownBytes = 0;
  #wakePoll: NodeJS.Timeout | undefined;
  #others: ReturnType<WaiterRegistry["others"]>;
  #reading: Promise<void> | undefined;
  #readAgainMs = 0;
  #woken = (): void => {};

  constructor(options: WaitFilesOptions) {
    this.#options = options;
    this.#directory = path.join(options.root, "waiting");
    this.#ownFile = path.join(this.#directory, `${options.random.uuid()}.json`);
  }

  readonly open: OpenWaiterRegistry = (woken) => {
    this.#woken = woken;
    return this;
  };

  publish(waiters: readonly ListedWaiter[]): void {
    clearInterval(this.#wakePoll);
    if (waiters.length === 0) {
      void this.#runStep("publish", () => this.#remove(this.#ownFile));
      return;
    }
    void this.#runStep("publish", () => this.#write(waiters));
    const poll = (): void => void this.#runStep("poll", () => this.#noticeWake());
    this.#wakePoll = setInterval(poll, wakePollMs).unref();
  }

  others(): ReturnType<WaiterRegistry["others"]> {
    void this.refresh();
    return this.#others;
  }

  wake(waiter: ListedWaiter): void {
    const file = this.#fileOf.get(waiter) ?? "";
    void this.#runStep(file, () => files.appendFile(file, " ", { flag: wakeFlags }));
  }

  /** Reads the registry, unless the last reading is recent. To be awaited before each call. */
  async refresh(): Promise<void> {
    if (performance.now() < this.#readAgainMs) return;
    const limit = { label: this.#directory, limitMs: readingMsMax };
    this.#reading ??= withinLimit(limit, () => this.#readOthers()).catch(() => {});
    await this.#reading;
  }

  async #readOthers(): Promise<void> {
    const startedMs = performance.now();
    const waiters = await this.#readAll().catch(() => undefined);
    this.#others = waiters && Map.groupBy(waiters, ({ name }) => name);
    this.#readAgainMs = startedMs + readingKeptMs(performance.now() - startedMs);
    this.#reading = undefined;
  }

  async #runStep(purpose: string, step: () => Promise<void>): Promise<void> {
    this.#steps.set(purpose, step);
    if (this.#isWorking) return;
    this.#isWorking = true;
    for (const [name, next] of this.#steps) {
      this.#steps.delete(name);
      // After a failure the next entry tries again.
      await next().catch(() => {});
    }
    this.#isWorking = false;
  }

  async #noticeWake(): Promise<void> {
    const { size } = await files.stat(this.#ownFile);
    if (size === this.#ownBytes) return;
    this.#ownBytes = size;
    this.#readAgainMs = 0;
    await this.refresh();
    this.#woken();
  }

  async #write(waiters: readonly ListedWaiter[]): Promise<void> {
    const text = encodeEntry(waiters, this.#options);
    const draft = `${this.#ownFile}.new`;
    const writeDraft = async (): Promise<void> => {
      const access = await accessIn(this.#options.root);
      await makeOneDirectory(this.#directory, 0o700, access);
      await files.withFile(draft, "wx", async (handle) => {
        await grant(handle, access);
        await handle.writeFile(text);
      });
    };
    try {
      // The last process to leave may have removed the directory between the two steps.
      await writeDraft().catch(writeDraft);
      await this.#noticeWake().catch(unless("ENOENT"));
      await files.rename(draft, this.#ownFile);
      this.#ownBytes = Buffer.byteLength(text);
    } catch {
      await files.rm(draft, { force: true });
    }
  }

  async #readAll(): Promise<ListedWaiter[]> {
    const waiters: ListedWaiter[] = [];
    for (const name of (await files.readdir(this.#directory).catch(unless("ENOENT"))) ?? []) {
      const file = path.join(this.#directory, name);
      if (!entryName.test(name) || file === this.#ownFile) continue;
      // The entry may have been removed meanwhile.
      for (const waiter of await this.#read(file).catch(() => [])) {
        this.#fileOf.set(waiter, file);
        waiters.push(waiter);
      }
    }
    return waiters;
  }

  async #read(file: string): Promise<ListedWaiter[]> {
    const entry = decodeEntry(await files.readFile(file, "utf8"));
    const atMs = entry?.atMs ?? (await files.stat(file)).mtimeMs;
    const ageMs = Math.abs(this.#options.clock.wallMs() - atMs);
    if (ageMs > leftoverMs) await this.#remove(file);
    return waitersOf(file, entry, ageMs);
  }

  /** Also removes the directory; that fails unless this was its last file. */
  async #remove(file: string): Promise<void> {
    await files.rm(file, { force: true });
    await files.rmdir(this.#directory);
  }
}
