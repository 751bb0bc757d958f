/** Opens a log: from the node's cache or the newest checkpoint, then frame by frame to its end. */
import { orUndefined } from "../../api/or-undefined.ts";
import { LogOwned, StoreFailure } from "../../engine/ports/store.ts";
import type { Got } from "../blobs/blobs.ts";
import { decodeCheckpointBlocks, decodeCheckpointHead } from "./checkpoint.ts";
import {
  beforeFirstFrame,
  continues,
  decodeLogFrame,
  type LogPosition,
  positionAfter,
} from "./log-frame.ts";
import { getFrames, highestFrame, LogHandle, type LogNode, readAheadMax } from "./log-handle.ts";
import { listCheckpoints } from "./log-maintenance.ts";
import { checkpointPrefix, framePrefix, numberedName } from "./log-objects.ts";

/** Bytes of a checkpoint that are read with its head: all of it, for a small store. */
const headBytes = 256 * 1024;

/** Frames asked for at first: a small store has at most 16 behind its checkpoint. */
const firstReadAhead = 9;

/** The first request gets this little patience: the address may be wrong, unless it says "busy". */
const reachMsMax = 10_000;
const reachAttemptsMax = 3;

export interface OpenHandleOptions {
  /** Fails with LogOwned if the newest checkpoint names an owner, before anything is loaded. */
  readonly stopsAtOwner?: boolean | undefined;
  /**
   * Asked before a store is founded, for its key note; throws to refuse. Without it nothing is
   * written, and the line of a store that does not exist stays before frame 1.
   */
  readonly beforeCreate?: (() => Promise<string | undefined>) | undefined;
  /** Ends the opening, with its reason. */
  readonly signal?: AbortSignal | undefined;
}

/** @throws StoreFailure; "outdated" if it took longer than the trust time */
export async function openHandle(node: LogNode, options: OpenHandleOptions): Promise<LogHandle> {
  const { at, newest, hasGarbage } = await checkReachable(node, options.signal);
  const handle = new LogHandle(node, { at, checkpoint: { number: newest, size: 0 }, hasGarbage });
  const abort = (): void => void handle.end(options.signal?.reason as StoreFailure);
  options.signal?.addEventListener("abort", abort);
  try {
    options.signal?.throwIfAborted();
    const head = newest === 0 ? undefined : await readHead(handle);
    if (head?.position.owner !== undefined && options.stopsAtOwner === true) {
      throw new LogOwned(handle.label, head.position.owner);
    }
    const listing = highestFrame(node.requests, newest, { signal: handle.ended });
    // A failure to load comes first, and nothing may still be loading when this returns.
    listing.catch(() => {});
    await handle.follow({ frames: await loadReplica(handle, head), highestListed: await listing });
    if (handle.position.number === 0 && options.beforeCreate !== undefined) {
      await createLog(handle, options.beforeCreate);
    }
    return handle;
  } finally {
    options.signal?.removeEventListener("abort", abort);
  }
}

/** The first request to a store. @throws StoreFailure */
export async function checkReachable(
  { requests }: Pick<LogNode, "requests">,
  outer: AbortSignal | undefined,
) {
  const detail = `${requests.ports.blobs.label} did not answer within ${reachMsMax / 1000} s`;
  const { timer, signal } = requests.deadline(reachMsMax, detail, outer);
  try {
    const onBusy = (): void => timer.cancel();
    return await listCheckpoints(requests, { signal, attempts: reachAttemptsMax, onBusy });
  } finally {
    timer.cancel();
  }
}

/** Gives the replica a state from which it can read on. Returns the answers about what follows. */
async function loadReplica(handle: LogHandle, head: CheckpointHead | undefined): Promise<Got[]> {
  const { replica, requests } = handle.node;
  const newest = handle.checkpoint.number;
  const getFrom = (from: number) =>
    getFrames(requests, { from, count: firstReadAhead + 1 }, handle.ended);
  const cached = handle.position;
  if (head !== undefined) await advanceToCheckpoint(handle, head);
  // Behind an older cache, frames may be missing.
  if (handle.position.number >= Math.max(1, newest)) {
    const [last, ...next] = await getFrom(handle.position.number);
    if (last !== undefined && handle.matchesPosition(last)) return next;
  }
  await reportLostFrames(handle, cached, head?.position);
  if (head === undefined) {
    await replica.replace({ position: beforeFirstFrame, size: 0 }, []);
    return getFrames(requests, { from: 1, count: firstReadAhead }, handle.ended);
  }
  await replica.replace(head, head.blocks);
  const [last, ...next] = await getFrom(newest);
  if (last !== undefined && handle.matchesPosition(last)) return next;
  throw handle.missingError(numberedName(framePrefix, newest));
}

/**
 * Reads an older cache on to the newest checkpoint, if that is cheaper than loading it. Its frames
 * may have been deleted and their numbers used again. But each names the one before it, so if the
 * cache arrives at the checkpoint's own frame, all of them were the right ones.
 */
async function advanceToCheckpoint(handle: LogHandle, head: CheckpointHead): Promise<void> {
  const { replica, requests } = handle.node;
  const { number, storeId, weight } = head.position;
  if (storeId !== handle.position.storeId || weight - handle.position.weight > 4 * head.size)
    return;
  while (handle.position.number < number) {
    await replica.waitForCapacity();
    const from = handle.position.number + 1;
    const count = Math.min(readAheadMax, number - handle.position.number);
    for (const { blob } of await getFrames(requests, { from, count }, handle.ended)) {
      const frame = blob && orUndefined(() => decodeLogFrame(blob.bytes, ""));
      if (blob === undefined || frame === undefined || !continues(handle.position, frame)) return;
      replica.applyFrame(frame.entries, positionAfter(handle.position, frame, blob.size));
    }
  }
}

/** A log without its newest frames looks like a shorter one. Only a cache can tell them apart. */
async function reportLostFrames(
  handle: LogHandle,
  cached: LogPosition,
  newest?: LogPosition,
): Promise<void> {
  const { requests, onFramesLost } = handle.node;
  if (onFramesLost === undefined || cached.number === 0) return;
  const isBehindCheckpoint = cached.storeId === newest?.storeId && cached.number < newest.number;
  // Clean-up may have deleted such a frame.
  if (isBehindCheckpoint && handle.initialListing.at - cached.time >= requests.ports.times.trustMs)
    return;
  const name = numberedName(framePrefix, cached.number);
  const { at, blob } = await requests.get(name, undefined, { signal: handle.ended });
  handle.refuseStale(at);
  if (orUndefined(() => blob && decodeLogFrame(blob.bytes, "").id) !== cached.id)
    onFramesLost(cached);
}

type CheckpointHead = Awaited<ReturnType<typeof readHead>>;

async function readHead(handle: LogHandle) {
  const { requests } = handle.node;
  const { number } = handle.checkpoint;
  const name = numberedName(checkpointPrefix, number);
  const label = requests.labelOf(name);
  const signal = handle.ended;
  const { at, blob } = await requests.get(name, { from: 0, length: headBytes }, { signal });
  handle.refuseStale(at);
  if (blob === undefined) throw handle.missingError(name);
  const { bytes, size } = blob;
  const { position, end } = decodeCheckpointHead(bytes, label);
  if (position.number !== number)
    throw new StoreFailure("corrupt", `${label} holds another number`);
  handle.checkpoint = { number, size };
  const gone = (): Error => new StoreFailure("outdated", `${label} was deleted while it was read`);
  async function* rest(): AsyncGenerator<Uint8Array> {
    yield bytes.subarray(end);
    yield* requests.read(name, { from: bytes.length, to: size, gone }, signal);
  }
  return {
    position,
    size,
    blocks: { [Symbol.asyncIterator]: () => decodeCheckpointBlocks(rest(), label) },
  };
}

/** Of several nodes that found a store at once, the first decides what kind it is. */
async function createLog(
  handle: LogHandle,
  beforeCreate: () => Promise<string | undefined>,
): Promise<void> {
  const encryptionMetadata = await beforeCreate();
  if (!(await handle.append({ kind: "found", entries: [], keyNote: encryptionMetadata })))
    await handle.follow();
}
