/** What a writer does in the background after its frames: checkpoints and clean-up. */
import { sizeOfBody } from "../blobs/blobs.ts";
import type { LogBodies } from "./log-bodies.ts";
import type { LogPosition } from "./log-frame.ts";
import type { LogHandle } from "./log-handle.ts";
import { checkpointPrefix, framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, RequestOptions } from "./log-requests.ts";

/** The least weight of frames between two checkpoints: 16 small frames. */
const intervalMin = 512 * 1024;

/** An owner's checkpoints are so many times rarer: commands call it and read no frames. */
const ownerCheckpointFactorDefault = 16;

/** A stopping owner does not wait for a larger checkpoint; its successor's claim makes one due. */
const releaseCheckpointBytesMax = 8 * 1024 * 1024;

/** One kind of background work, of which one run at a time is enough. */
class BackgroundTask {
  readonly #run: () => Promise<void>;
  #running: Promise<void> | undefined;
  #isDue = false;

  /** @param run never rejects */
  constructor(run: () => Promise<void>) {
    this.#run = run;
  }

  request(): void {
    this.#isDue = true;
    this.#running ??= this.#runWhileDue();
  }

  async idle(): Promise<void> {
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

export class LogMaintenance {
  readonly #handle: LogHandle;
  readonly #bodies: LogBodies;
  readonly #checkpoints = new BackgroundTask(() =>
    this.#runLogged("checkpoint", () => this.#checkpoint()),
  );
  readonly #collections = new BackgroundTask(() =>
    this.#runLogged("clean_up", () => this.collectGarbage()),
  );
  #collectedMs: number;
  #hasGarbage: boolean;

  constructor(handle: LogHandle, bodies: LogBodies) {
    this.#handle = handle;
    this.#bodies = bodies;
    this.#collectedMs = handle.node.requests.clock.monotonicMs();
    this.#hasGarbage = handle.initialListing.hasGarbage;
  }

  /** To be called after each frame of this node, with the mark before it. */
  afterAppend(before: LogPosition): void {
    const { position, checkpoint, node } = this.#handle;
    const { times, ownerCheckpointFactor = ownerCheckpointFactorDefault } = node.requests.ports;
    const intervalBytesMin =
      intervalMin * (position.owner === undefined ? 1 : ownerCheckpointFactor);
    const isDue = makesCheckpointDue(before, position, checkpoint.size, intervalBytesMin);
    if (isDue) this.#checkpoints.request();
    const nowMs = node.requests.clock.monotonicMs();
    const isTime = nowMs - this.#collectedMs > times.cleanUpEveryMs;
    // Short commands clean up only along with a checkpoint, or many would do it at once.
    if (!isTime && !(isDue && this.#hasGarbage)) return;
    this.#collectedMs = nowMs;
    this.#hasGarbage = false;
    this.#collections.request();
  }

  async idle(): Promise<void> {
    await Promise.all([this.#checkpoints.idle(), this.#collections.idle()]);
  }

  async #checkpoint(): Promise<void> {
    const { node, ended } = this.#handle;
    const checkpoint = await node.replica.checkpoint(ended);
    const { number, body } = checkpoint;
    try {
      await node.requests.ensure(numberedName(checkpointPrefix, number), body, ended);
      this.#handle.checkpoint = { number, size: sizeOfBody(body) };
    } finally {
      await checkpoint.close();
    }
  }

  /** @returns the first number that is kept @throws StoreFailure */
  async collectGarbage(): Promise<number> {
    const firstRetained = await deleteOldFrames(this.#handle.node.requests, this.#handle.ended);
    await this.#bodies.collectGarbage(this.#handle.ended);
    return firstRetained;
  }

  /** A failure costs only time and space: the next run makes up for it. */
  async #runLogged(what: string, run: () => Promise<unknown>): Promise<void> {
    const { node, ended } = this.#handle;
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
  before: LogPosition,
  after: LogPosition,
  checkpointSize: number,
  intervalBytesMin: number,
): boolean {
  if (before.keyNote !== after.keyNote) return true;
  if (before.owner?.writer !== after.owner?.writer) {
    return after.owner !== undefined || checkpointSize <= releaseCheckpointBytesMax;
  }
  const interval = 2 ** Math.round(Math.log2(Math.max(intervalBytesMin, 2 * checkpointSize)));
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
  readonly firstRetained: number;
  readonly hasGarbage: boolean;
}

export async function listCheckpoints(
  requests: LogRequests,
  requestOptions: RequestOptions,
): Promise<ListedCheckpoints> {
  const numbers: number[] = [];
  let [at, newest, firstRetained] = [Infinity, 0, 0];
  for await (const page of requests.pages(checkpointPrefix, requestOptions)) {
    at = Math.min(at, page.at);
    for (const { name, written } of page.blobs) {
      const number = numberOfName(checkpointPrefix, name);
      if (number === undefined) continue;
      numbers.push(number);
      newest = Math.max(newest, number);
      if (at - written > requests.ports.times.keepMs)
        firstRetained = Math.max(firstRetained, number);
    }
  }
  return {
    at,
    numbers,
    newest,
    firstRetained,
    hasGarbage: numbers.some((one) => one < firstRetained),
  };
}

/** @returns the first number that is kept @throws StoreFailure; the rest is deleted next time */
async function deleteOldFrames(requests: LogRequests, signal?: AbortSignal): Promise<number> {
  const { numbers, firstRetained } = await listCheckpoints(requests, { signal });
  if (firstRetained === 0) return firstRetained;
  for await (const { blobs } of requests.pages(framePrefix, { signal })) {
    const obsolete = blobs.filter(
      ({ name }) => (numberOfName(framePrefix, name) ?? firstRetained) < firstRetained,
    );
    await requests.delete(
      obsolete.map(({ name }) => name),
      signal,
    );
  }
  // Last, because old checkpoints are how a command sees that there is something left to do.
  const old = numbers.filter((number) => number < firstRetained);
  await requests.delete(
    old.map((number) => numberedName(checkpointPrefix, number)),
    signal,
  );
  return firstRetained;
}
