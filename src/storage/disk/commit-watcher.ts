/**
 * Tells a process in multi-process mode that the database has changed. The file system reports a
 * write to SQLite's WAL, but the commit becomes visible only after its sync, and nothing reports
 * that. So an event of the file system only makes the checks of the database's version frequent.
 * While they are, events are not asked for: on a busy store each would wake every process.
 */
import { type FSWatcher, watch } from "node:fs";
import path from "node:path";
// Not the global ones: programs replace those in their tests.
import { clearTimeout, setTimeout } from "node:timers";
import { orUndefined } from "../../api/or-undefined.ts";

/** The pause before a check: the shortest after an event, and then twice as long each time. */
const pauseMsMin = 50;
const pauseMsMax = 1_000;

export class CommitWatcher {
  readonly #readVersion: () => number | undefined;
  readonly #changed: () => void;
  readonly #file: string;
  #files: FSWatcher | undefined;
  #version: number | undefined;
  #hasEvent = false;
  #timer: NodeJS.Timeout;

  /** `readVersion` returns what changes with each commit, if it can be read. */
  constructor(file: string, readVersion: () => number | undefined, changed: () => void) {
    this.#readVersion = () => orUndefined(readVersion);
    this.#changed = changed;
    this.#version = this.#readVersion();
    this.#timer = this.#schedule(pauseMsMax);
    this.#file = file;
    this.#watchFiles();
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#files?.close();
  }

  #watchFiles(): void {
    const wal = `${path.basename(this.#file)}-wal`;
    // Without events, as when the user's inotify limit is reached, the checks alone find a commit.
    const files = orUndefined(() =>
      watch(path.dirname(this.#file), { persistent: false }, (_event, name) => {
        if (name === wal) this.#onEvent();
      }),
    );
    this.#files = files?.on("error", () => files.close());
  }

  #onEvent(): void {
    if (this.#hasEvent) return;
    this.#hasEvent = true;
    this.#files?.close();
    this.#files = undefined;
    clearTimeout(this.#timer);
    this.#timer = this.#schedule(pauseMsMin);
  }

  #schedule(pauseMs: number): NodeJS.Timeout {
    return setTimeout(() => this.#check(pauseMs), pauseMs).unref();
  }

  #check(pausedMs: number): void {
    const version = this.#readVersion();
    const hasChanged = version === undefined ? this.#hasEvent : version !== this.#version;
    this.#version = version;
    this.#hasEvent = false;
    const isBusy = hasChanged && version !== undefined && this.#files === undefined;
    this.#timer = this.#schedule(isBusy ? pauseMsMin : Math.min(2 * pausedMs, pauseMsMax));
    if (!isBusy && this.#files === undefined) this.#watchFiles();
    if (hasChanged) this.#changed();
  }
}
