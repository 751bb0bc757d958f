/** What a writer does in the background after its frames: checkpoints and clean-up. */
import { sizeOfBody } from "../blobs/blobs.ts";
import type { LogBodies } from "./log-bodies.ts";
import type { LogMark } from "./log-frame.ts";
import type { LogLine } from "./log-handle.ts";
import { checkpointPrefix, framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, Patience } from "./log-requests.ts";

/** The least weight of frames between two checkpoints: 16 small frames. */
const intervalMin = 512 * 1024;

/** An owner's checkpoints are so many times rarer: commands call it and read no frames. */
const ownedSpacingDefault = 16;

/** A stopping owner does not wait for a larger checkpoint; its successor's claim makes one due. */
const leavingBytesMax = 8 * 1024 * 1024;

/** One kind of background work, of which one run at a time is enough. */
class Chore {
  readonly #run: () => Promise<void>;
  #running: Promise<void> | undefined;
  #isDue = false;

  /** @param run never rejects */
  constructor(run: () => Promise<void>) {
    this.#run = run;
  }

  due(): void {
    this.#isDue = true;
    this.#running ??= this.#runWhileDue();
  }

  async done(): Promise<void> {
    await this.#running;
  }

  async #runWhileDue(): Promise<void> {
    while (this.#isDue) {
      this.#isDue = false;
      await this.#run();
    }
    this.#running = undefined;
  }
}

export class LogUpkeep {
  readonly #line: LogLine;
  readonly #bodies: LogBodies;
  readonly #checkpoints = new Chore(() => this.#logged("checkpoint", () => this.#checkpoint()));
  readonly #cleanUps = new Chore(() => this.#logged("clean_up", () => this.cleanUp()));
  #cleanedMs: number;
  #hasLeftovers: boolean;

  constructor(line: LogLine, bodies: LogBodies) {
    this.#line = line;
    this.#bodies = bodies;
    this.#cleanedMs = line.node.requests.clock.monotonicMs();
    this.#hasLeftovers = line.start.hasLeftovers;
  }

  /** To be called after each frame of this node, with the mark before it. */
  appended(before: LogMark): void {
    const { mark, checkpoint, node } = this.#line;
    const { times, ownedSpacing = ownedSpacingDefault } = node.requests.ports;
    const least = intervalMin * (mark.owner === undefined ? 1 : ownedSpacing);
    const isDue = makesCheckpointDue(before, mark, checkpoint.size, least);
    if (isDue) this.#checkpoints.due();
    const nowMs = node.requests.clock.monotonicMs();
    const isTime = nowMs - this.#cleanedMs > times.cleanUpEveryMs;
    // Short commands clean up only along with a checkpoint, or many would do it at once.
    if (!isTime && !(isDue && this.#hasLeftovers)) return;
    this.#cleanedMs = nowMs;
    this.#hasLeftovers = false;
    this.#cleanUps.due();
  }

  async done(): Promise<void> {
    await Promise.all([this.#checkpoints.done(), this.#cleanUps.done()]);
  }

  async #checkpoint(): Promise<void> {
    const { node, ended } = this.#line;
    const made = await node.replica.checkpoint(ended);
    const { number, body } = made;
    try {
      await node.requests.ensure(numberedName(checkpointPrefix, number), body, ended);
      this.#line.checkpoint = { number, size: sizeOfBody(body) };
    } finally {
      await made.close();
    }
  }

  /** @returns the first number that is kept @throws StoreFailure */
  async cleanUp(): Promise<number> {
    const firstKept = await cleanUp(this.#line.node.requests, this.#line.ended);
    await this.#bodies.cleanUp(this.#line.ended);
    return firstKept;
  }

  /** A failure costs only time and space: the next run makes up for it. */
  async #logged(what: string, run: () => Promise<unknown>): Promise<void> {
    const { node, ended } = this.#line;
    try {
      ended.throwIfAborted();
      await run();
    } catch (error) {
      if (ended.aborted) return;
      const { telemetry } = node.requests.ports;
      telemetry.warn("storage.backend.core", `log.${what}.failed`, { error: String(error) });
    }
  }
}

/**
 * A checkpoint is due each time the frames have added about twice its size: so the tail never costs
 * much more to read than the checkpoint. The interval is a power of two and counts from the log's
 * beginning, so that all nodes agree on whose frame it was. One is also due when the owner or the
 * key note changes, since commands learn both from its head.
 */
function makesCheckpointDue(
  before: LogMark,
  after: LogMark,
  checkpointSize: number,
  least: number,
): boolean {
  if (before.keyNote !== after.keyNote) return true;
  if (before.owner?.writer !== after.owner?.writer) {
    return after.owner !== undefined || checkpointSize <= leavingBytesMax;
  }
  const interval = 2 ** Math.round(Math.log2(Math.max(least, 2 * checkpointSize)));
  return Math.floor(before.weight / interval) < Math.floor(after.weight / interval);
}

export interface ListedCheckpoints {
  /** The store's time when the listing began. */
  readonly at: number;
  readonly numbers: readonly number[];
  /** 0 if there is none. */
  readonly newest: number;
  /**
   * The highest one that has been there for the keep time; 0 if there is none. It stays, with all
   * that follows it. Whoever listed an older one as the newest has lost its trust by now.
   */
  readonly firstKept: number;
  readonly hasLeftovers: boolean;
}

export async function listCheckpoints(
  requests: LogRequests,
  patience: Patience,
): Promise<ListedCheckpoints> {
  const numbers: number[] = [];
  let [at, newest, firstKept] = [Infinity, 0, 0];
  for await (const page of requests.pages(checkpointPrefix, patience)) {
    at = Math.min(at, page.at);
    for (const { name, written } of page.blobs) {
      const number = numberOfName(checkpointPrefix, name);
      if (number === undefined) continue;
      numbers.push(number);
      newest = Math.max(newest, number);
      if (at - written > requests.ports.times.keepMs) firstKept = Math.max(firstKept, number);
    }
  }
  return { at, numbers, newest, firstKept, hasLeftovers: numbers.some((one) => one < firstKept) };
}

/** @returns the first number that is kept @throws StoreFailure; the rest is deleted next time */
export async function cleanUp(requests: LogRequests, signal?: AbortSignal): Promise<number> {
  const { numbers, firstKept } = await listCheckpoints(requests, { signal });
  if (firstKept === 0) return firstKept;
  for await (const { blobs } of requests.pages(framePrefix, { signal })) {
    const over = blobs.filter(
      ({ name }) => (numberOfName(framePrefix, name) ?? firstKept) < firstKept,
    );
    await requests.delete(
      over.map(({ name }) => name),
      signal,
    );
  }
  // Last, because old checkpoints are how a command sees that there is something left to do.
  const old = numbers.filter((number) => number < firstKept);
  await requests.delete(
    old.map((number) => numberedName(checkpointPrefix, number)),
    signal,
  );
  return firstKept;
}
