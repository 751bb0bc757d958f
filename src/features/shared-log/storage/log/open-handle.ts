/**
 * Opens a handle: loads the node's cache or the newest checkpoint, then reads frames up to the
 * tail.
 */
import { orUndefined } from "../../../../api/or-undefined.ts";
import { LogOwned, StoreFailure } from "../../../../ports/store.ts";
import type { Got } from "../blobs/blobs.ts";
import {
  beforeFirstFrame,
  continues,
  decodeLogFrame,
  type LogPosition,
  positionAfter,
} from "./log-frame.ts";
import { LogHandle, type LogNode, readAheadMax } from "./log-handle.ts";
import { listCheckpoints } from "./log-maintenance.ts";
import { framePrefix, numberedName } from "./log-objects.ts";
import {
  type CheckpointHead,
  isWorthLoading,
  readHead,
  skipToCheckpoint,
} from "./read-checkpoint.ts";
import { getFrames, highestFrame } from "./read-frames.ts";

/** Frames requested at first: a small store has at most 16 after its checkpoint. */
const firstReadAhead = 9;

/**
 * Limits of the first request, low because the address may be wrong. They are lifted if the service
 * says that it is busy.
 */
const reachMsMax = 10_000;
const reachAttemptsMax = 3;

export interface OpenHandleOptions {
  /** Fails with LogOwned if the newest checkpoint names an owner, before anything is loaded. */
  readonly stopsAtOwner?: boolean | undefined;
  /**
   * Called before a new store is created. Returns its encryption metadata, or throws to refuse.
   * Without it nothing is written, and the handle of a store that does not exist stays before frame
   * 1.
   */
  readonly beforeCreate?: (() => Promise<string | undefined>) | undefined;
  /** Aborts the opening with its reason. */
  readonly signal?: AbortSignal | undefined;
}

/** @throws StoreFailure; "outdated" if opening took so long that the handle is stale */
export async function openHandle(node: LogNode, options: OpenHandleOptions): Promise<LogHandle> {
  try {
    return await openOnce(node, options);
  } catch (error) {
    // A failover in the middle of an opening takes away objects that were listed before it.
    const failsOver = node.requests.ports.blobs.confirm !== undefined;
    if (!failsOver || !(error instanceof StoreFailure) || error.kind !== "corrupt") throw error;
    return await openOnce(node, options);
  }
}

async function openOnce(node: LogNode, options: OpenHandleOptions): Promise<LogHandle> {
  const { at, newest, hasGarbage } = await checkReachable(node, options.signal);
  const handle = new LogHandle(node, { at, checkpoint: { number: newest, size: 0 }, hasGarbage });
  handle.skipAhead = () => skipToCheckpoint(handle);
  const abort = (): void => void handle.end(options.signal?.reason as StoreFailure);
  options.signal?.addEventListener("abort", abort);
  try {
    options.signal?.throwIfAborted();
    const head = newest === 0 ? undefined : await readHead(handle, newest);
    if (head?.position.owner !== undefined && options.stopsAtOwner === true) {
      throw new LogOwned(handle.label, head.position.owner);
    }
    const listing = highestFrame(node.requests, newest, { signal: handle.ended });
    // The listing is awaited after the load, so that no load is still running when this function
    // fails.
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

/** Lists the checkpoints, as the first request to a store. @throws StoreFailure */
export async function checkReachable(
  { requests }: Pick<LogNode, "requests">,
  outer: AbortSignal | undefined,
) {
  const { label, connectTimeoutMs = 0 } = requests.ports.blobs;
  const limitMs = Math.max(reachMsMax, connectTimeoutMs);
  const detail = `${label} did not respond within ${limitMs / 1000} s`;
  const { timer, signal } = requests.deadline(limitMs, detail, outer);
  try {
    let hasResponded = false;
    const onBusy = (): void => {
      timer.cancel();
      // The address is right, so the long wait that follows gets the warning of an outage.
      if (!hasResponded) requests.ports.outages?.responded(label);
      hasResponded = true;
    };
    return await listCheckpoints(requests, { signal, attempts: reachAttemptsMax, onBusy });
  } finally {
    timer.cancel();
  }
}

/**
 * Makes the replica match some frame that the log still has, and returns the responses for the
 * frames after it.
 */
async function loadReplica(
  handle: LogHandle,
  head: CheckpointHead | undefined,
): Promise<readonly Got[]> {
  const { replica, requests } = handle.node;
  const newest = handle.checkpoint.number;
  const getFrom = (from: number) =>
    getFrames(requests, { from, count: firstReadAhead + 1 }, handle.ended);
  const cached = handle.position;
  if (head !== undefined) await advanceToCheckpoint(handle, head);
  // A cache from before the newest checkpoint cannot be continued: its next frames may be deleted.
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
  throw requests.missingError(numberedName(framePrefix, newest));
}

/**
 * Applies frames to an older cache up to the newest checkpoint, if that is cheaper than loading the
 * checkpoint. Those frames may have been deleted and their numbers used again. But each frame names
 * its predecessor, so if the cache arrives at the checkpoint's own frame, all were the right ones.
 */
async function advanceToCheckpoint(handle: LogHandle, head: CheckpointHead): Promise<void> {
  const { replica, requests } = handle.node;
  const { number, storeId } = head.position;
  if (storeId !== handle.position.storeId || isWorthLoading(head, handle)) return;
  while (handle.position.number < number) {
    await replica.waitForCapacity();
    const from = handle.position.number + 1;
    const count = Math.min(readAheadMax, number - handle.position.number);
    for (const { blob } of await getFrames(requests, { from, count }, handle.ended)) {
      if (handle.position.number === number) return;
      const frame = blob && orUndefined(() => decodeLogFrame(blob.bytes, ""));
      if (blob === undefined || frame === undefined || !continues(handle.position, frame)) return;
      replica.applyFrame(frame.entries, positionAfter(handle.position, frame, blob.size));
    }
  }
}

/**
 * Reports if the store lacks the cache's last frame. A log that has lost its newest frames looks
 * like a shorter log, so only a cache can show the loss.
 */
async function reportLostFrames(
  handle: LogHandle,
  cached: LogPosition,
  newest?: LogPosition,
): Promise<void> {
  const { requests, onFramesLost } = handle.node;
  if (onFramesLost === undefined || cached.number === 0) return;
  const isBehindCheckpoint = cached.storeId === newest?.storeId && cached.number < newest.number;
  // Garbage collection may rightly have deleted a frame this old.
  if (isBehindCheckpoint && handle.initialListing.at - cached.time >= requests.ports.times.trustMs)
    return;
  const idOfFrame = async (number: number): Promise<string | undefined> => {
    const name = numberedName(framePrefix, number);
    const { at, blob } = await requests.get(name, undefined, { signal: handle.ended });
    handle.refuseStale(at);
    return orUndefined(() => blob && decodeLogFrame(blob.bytes, "").id);
  };
  if ((await idOfFrame(cached.number)) === cached.id) return;
  onFramesLost(cached);
  // A new store in the place of an old one begins its tokens anew, as it would elsewhere.
  if (handle.failover.isActive && (newest?.storeId ?? (await idOfFrame(1))) === cached.storeId)
    await handle.failover.markLoss(cached);
}

/** If several nodes create a store at once, the first frame decides whether it is encrypted. */
async function createLog(
  handle: LogHandle,
  beforeCreate: () => Promise<string | undefined>,
): Promise<void> {
  const encryptionMetadata = await beforeCreate();
  if (!(await handle.append({ kind: "found", entries: [], keyNote: encryptionMetadata })))
    await handle.follow();
}
