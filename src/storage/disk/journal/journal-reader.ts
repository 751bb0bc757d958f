/**
 * Reads the journal of a store that another process owns, while that owner writes, checkpoints and
 * reuses segments. A segment disappears only after its checkpoint, so a reader that reads the
 * journal first and SQLite second misses nothing.
 */
import { statSync } from "node:fs";
import { StoreFailure } from "../../../ports/store.ts";
import type { JournalEntry } from "../../common/entry-frame.ts";
import { Overlay } from "./overlay.ts";
import { readSegment, segmentsIn } from "./segment-format.ts";

/** Attempts to read segments that keep changing, before an error counts as damage. */
const attemptsMax = 10;

/** Resolution of file times: a write within this time may leave the mtime unchanged. */
const sameTimeMs = 50;

interface CachedSegment {
  /** Inode and mtime; undefined while another write could still leave both unchanged. */
  readonly state: string | undefined;
  readonly entries: readonly JournalEntry[];
}

export class JournalReader {
  readonly #directory: string;
  #cache: ReadonlyMap<string, CachedSegment> = new Map();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** All entries as of one moment, oldest first. @throws StoreFailure */
  read(): readonly JournalEntry[] {
    for (let attempt = 1; ; attempt += 1) {
      try {
        // Newest first: the owner finishes a segment before it starts the next, so this order
        // leaves no gap between two segments.
        const files = segmentsIn(this.#directory).reverse();
        this.#cache = new Map(files.map((file) => [file, this.#segment(file)]));
        return [...this.#cache.values()].reverse().flatMap(({ entries }) => entries);
      } catch (error) {
        // Retry: a segment may have been written, checkpointed or reused while it was read.
        if (!(error instanceof StoreFailure) || attempt >= attemptsMax) throw error;
      }
    }
  }

  #segment(file: string): CachedSegment {
    const { ino = 0, mtimeMs = 0 } = statSync(file, { throwIfNoEntry: false }) ?? {};
    const state = `${ino} ${mtimeMs}`;
    const cached = this.#cache.get(file);
    if (cached?.state === state) return cached;
    const isSettled = Date.now() - mtimeMs > sameTimeMs;
    const { entries, sealed } = readSegment(file);
    return { state: sealed || isSettled ? state : undefined, entries };
  }
}

/** An overlay of the journal entries after `lastSeq`, the last sequence that SQLite has. */
export function overlayAfter(lastSeq: number, journal: readonly JournalEntry[]): Overlay {
  const overlay = new Overlay(lastSeq);
  for (const entry of journal) if (entry.seq > lastSeq) overlay.add(entry);
  return overlay;
}
