/**
 * Tells a process in multi-process mode that the database has changed. The file system reports a
 * write to SQLite's WAL, but the commit becomes visible only after its sync, and nothing reports
 * that. So an event of the file system only makes the checks of the database's version frequent.
 * While they are, events are not asked for: on a busy store each would wake every process.
 */
import { type FSWatcher, watch } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { realTimer } from "../../platform/real-timers.ts";
import type { ScheduledCall } from "../../ports/clock.ts";

/** The pause before a check: the shortest after an event, and then twice as long each time. */
const pauseMsMin = 50;
const pauseMsMax = 1_000;

export class CommitWatcher {
  readonly #readVersion: () => number | undefined;
  readonly #changed: () => void;
  readonly #file: string;
  #files: readonly FSWatcher[] = [];
  #version: number | undefined;
  #hasEvent = false;
  #timer: ScheduledCall;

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
    this.#timer.cancel();
    this.#unwatchFiles();
  }

  /**
   * The directory reports a WAL that appears or is replaced, but on macOS no write to an open one.
   * Watching a file opens it there, and closing it drops this process's locks on it. So never watch
   * the database or its shared memory; the WAL has no locks.
   */
  #watchFiles(): void {
    const wal = `${this.#file}-wal`;
    this.#files = [path.dirname(wal), wal].flatMap((target) => {
      // Without events, as at the user's inotify limit, the checks alone find a commit.
      const watcher = orUndefined(() =>
        watch(target, { persistent: false }, (_event, name) => {
          if (target === wal || name === path.basename(wal)) this.#onEvent();
        }),
      );
      return watcher?.on("error", () => watcher.close()) ?? [];
    });
  }

  #unwatchFiles(): void {
    for (const watcher of this.#files) watcher.close();
    this.#files = [];
  }

  #onEvent(): void {
    if (this.#hasEvent) return;
    this.#hasEvent = true;
    this.#unwatchFiles();
    this.#timer.cancel();
    this.#timer = this.#schedule(pauseMsMin);
  }

  #schedule(pauseMs: number): ScheduledCall {
    return realTimer(pauseMs, () => this.#check(pauseMs), { ref: false });
  }

  #check(pausedMs: number): void {
    const version = this.#readVersion();
    const hasChanged = version === undefined ? this.#hasEvent : version !== this.#version;
    this.#version = version;
    this.#hasEvent = false;
    const isBusy = hasChanged && version !== undefined && this.#files.length === 0;
    this.#timer = this.#schedule(isBusy ? pauseMsMin : Math.min(2 * pausedMs, pauseMsMax));
    if (!isBusy && this.#files.length === 0) this.#watchFiles();
    if (hasChanged) this.#changed();
  }
}
