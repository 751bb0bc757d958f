/** A writer's background work after its frames: checkpoints and garbage collection. */
import { sizeOfBody } from "../blobs/blobs.ts";
import { makesCheckpointDue } from "./checkpoint-interval.ts";
import { stillHas } from "./failover-checks.ts";
import type { LogBodies } from "./log-bodies.ts";
import type { LogPosition } from "./log-frame.ts";
import type { LogHandle } from "./log-handle.ts";
import { checkpointPrefix, framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, RequestOptions } from "./log-requests.ts";

/**
 * Runs a task in the background, never twice at once. A request during a run causes one more run.
 */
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
  #ownFrames = 0;

  constructor(handle: LogHandle, bodies: LogBodies) {
    this.#handle = handle;
    this.#bodies = bodies;
    this.#collectedMs = handle.node.requests.clock.monotonicMs();
    this.#hasGarbage = handle.initialListing.hasGarbage;
  }

  /** To be called after each frame of this node, with the position before it. */
  afterAppend(before: LogPosition): void {
    const { position, checkpoint, node } = this.#handle;
    const { times, blobs, ownerCheckpointFactor } = node.requests.ports;
    this.#ownFrames += 1;
    const isDue = makesCheckpointDue(before, position, {
      size: checkpoint.size,
      readsInBatches: blobs.turns !== undefined,
      ownFrames: this.#ownFrames,
      ownerCheckpointFactor,
    });
    if (isDue) this.#checkpoints.request();
    const nowMs = node.requests.clock.monotonicMs();
    const isTime = nowMs - this.#collectedMs > times.cleanUpEveryMs;
    // A short command collects garbage only when it writes a checkpoint, or many would do so at
    // once.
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
      // A checkpoint of frames that a failover has lost would make the store unreadable.
      const when = stillHas(this.#handle.position);
      await node.requests.ensure(numberedName(checkpointPrefix, number), body, ended, when);
      this.#handle.checkpoint = { number, size: sizeOfBody(body) };
    } finally {
      await checkpoint.close();
    }
  }

  /** @returns the first frame that is retained @throws StoreFailure */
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

export interface ListedCheckpoints {
  /** The store's time when the listing began. */
  readonly at: number;
  readonly numbers: readonly number[];
  /** 0 if there is none. */
  readonly newest: number;
  /**
   * The newest checkpoint that has outlived the retention time; 0 if there is none. It is retained,
   * with all that follows. Every handle that began at an older one has caught up or is stale by
   * now.
   */
  readonly firstRetained: number;
  readonly hasGarbage: boolean;
}

export async function listCheckpoints(
  requests: LogRequests,
  requestOptions: RequestOptions,
): Promise<ListedCheckpoints> {
  const numbers: number[] = [];
  let at = Infinity;
  let newest = 0;
  let firstRetained = 0;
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

/**
 * Deletes the frames and checkpoints that no node can need any more. What is garbage stays garbage,
 * so any number of nodes may do this at once, and however late.
 * @returns the first frame that is retained
 * @throws StoreFailure; the rest is deleted next time
 */
async function deleteOldFrames(requests: LogRequests, signal?: AbortSignal): Promise<number> {
  const { numbers, firstRetained } = await listCheckpoints(requests, { signal });
  if (firstRetained === 0) return firstRetained;
  for await (const { blobs } of requests.pages(framePrefix, { signal })) {
    const isOld = (name: string) => (numberOfName(framePrefix, name) ?? Infinity) < firstRetained;
    await requests.delete(blobs.map(({ name }) => name).filter(isOld), signal);
  }
  // Checkpoints go last, because an old checkpoint tells the next command that garbage is left.
  const old = numbers.filter((number) => number < firstRetained);
  await requests.delete(
    old.map((number) => numberedName(checkpointPrefix, number)),
    signal,
  );
  return firstRetained;
}
