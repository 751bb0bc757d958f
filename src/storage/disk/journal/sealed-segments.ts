/** Moves the sealed segments of a journal into SQLite. A moved segment's file can be reused. */
import { StoreFailure } from "../../../engine/ports/store.ts";
import { AskedThread, findProgram, openThread, programFile } from "../../asked-thread.ts";
import { MoveQueue } from "../../frames/move-queue.ts";
import type { CacheJob } from "../../log/cache/cache-file.ts";
import { type JournalFiles, retire } from "./segment-file.ts";

export type MoveRequest =
  | { readonly kind: "move"; readonly file: string }
  | { readonly kind: "cache"; readonly job: CacheJob }
  | { readonly kind: "stop" };

export interface SegmentMover {
  /** Resolves when the segment is durable in SQLite. One call at a time. @throws StoreFailure */
  move(file: string): Promise<void>;
  stop(): Promise<void>;
}

/** Heap of the worker in MiB: a segment and its rows, with room. */
const heapMegabytes = 96;

const program = "mover-worker";

/** False in an application that has bundled lockd into one file. */
export function hasMoverProgram(): boolean {
  return findProgram(program, import.meta.url) !== undefined;
}

/** Moves segments one after the other in a thread of its own. */
export class Mover implements SegmentMover {
  readonly #thread: AskedThread<MoveRequest>;

  constructor(databasePath: string) {
    const options = { data: { databasePath }, heapMegabytes };
    this.#thread = new AskedThread(
      (died) => openThread(programFile(program, import.meta.url), options, died),
      (reason) => new StoreFailure("failed", `the journal's worker failed: ${reason}`),
    );
  }

  async move(file: string): Promise<void> {
    await this.#thread.ask({ kind: "move", file });
  }

  /** For a database that is the cache of a shared log. @throws StoreFailure */
  perform(job: CacheJob): Promise<unknown> {
    const transfer = job.kind === "take" ? [job.frame.buffer as ArrayBuffer] : [];
    return this.#thread.ask({ kind: "cache", job }, transfer);
  }

  stop(): Promise<void> {
    return this.#thread.stop({ kind: "stop" });
  }
}

interface SealedSegment {
  readonly path: string;
  readonly generation: number;
  readonly names: ReadonlySet<string>;
  readonly lastSeq: number;
}

export class SealedSegments extends MoveQueue<SealedSegment> {
  /** @param moved is called with each segment that SQLite has now */
  constructor(files: JournalFiles, mover: SegmentMover, moved: (segment: SealedSegment) => void) {
    // If only `retire` failed, do not move the segment again: its file may be renamed already.
    let last: SealedSegment | undefined;
    const move = async (segment: SealedSegment): Promise<void> => {
      if (last !== segment) await mover.move(segment.path);
      last = segment;
      await retire(files, segment);
    };
    super({ move, moved, stop: () => mover.stop() });
  }
}
