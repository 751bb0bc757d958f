/** Opens a log: from the node's cache or the newest checkpoint, then frame by frame to its end. */
import { orUndefined } from "../../api/or-undefined.ts";
import { LogOwned, StoreFailure } from "../../engine/ports/store.ts";
import type { Got } from "../blobs/blobs.ts";
import { checkpointBlocks, checkpointHead } from "./checkpoint.ts";
import {
  beforeFirstFrame,
  continues,
  decodeLogFrame,
  type LogMark,
  markAfter,
} from "./log-frame.ts";
import { askFrames, highestFrame, LogLine, type LogNode, windowMax } from "./log-handle.ts";
import { listCheckpoints } from "./log-maintenance.ts";
import { checkpointPrefix, framePrefix, numberedName } from "./log-objects.ts";

/** Bytes of a checkpoint that are read with its head: all of it, for a small store. */
const headBytes = 256 * 1024;

/** Frames asked for at first: a small store has at most 16 behind its checkpoint. */
const firstWindow = 9;

/** The first request gets this little patience: the address may be wrong, unless it says "busy". */
const reachMsMax = 10_000;
const reachAttemptsMax = 3;

export interface OpenLineOptions {
  /** Fails with LogOwned if the newest checkpoint names an owner, before anything is loaded. */
  readonly stopsAtOwner?: boolean | undefined;
  /**
   * Asked before a store is founded, for its key note; throws to refuse. Without it nothing is
   * written, and the line of a store that does not exist stays before frame 1.
   */
  readonly founding?: (() => Promise<string | undefined>) | undefined;
  /** Ends the opening, with its reason. */
  readonly signal?: AbortSignal | undefined;
}

/** @throws StoreFailure; "outdated" if it took longer than the trust time */
export async function openLine(node: LogNode, options: OpenLineOptions): Promise<LogLine> {
  const { at, newest, hasLeftovers } = await reach(node, options.signal);
  const line = new LogLine(node, { at, checkpoint: { number: newest, size: 0 }, hasLeftovers });
  const abort = (): void => void line.end(options.signal?.reason as StoreFailure);
  options.signal?.addEventListener("abort", abort);
  try {
    options.signal?.throwIfAborted();
    const head = newest === 0 ? undefined : await readHead(line);
    if (head?.mark.owner !== undefined && options.stopsAtOwner === true) {
      throw new LogOwned(line.label, head.mark.owner);
    }
    const listing = highestFrame(node.requests, newest, { signal: line.ended });
    // A failure to load comes first, and nothing may still be loading when this returns.
    listing.catch(() => {});
    await line.follow({ frames: await load(line, head), listed: await listing });
    if (line.mark.number === 0 && options.founding !== undefined) {
      await found(line, options.founding);
    }
    return line;
  } finally {
    options.signal?.removeEventListener("abort", abort);
  }
}

/** The first request to a store. @throws StoreFailure */
export async function reach(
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
async function load(line: LogLine, head: CheckpointHead | undefined): Promise<Got[]> {
  const { replica, requests } = line.node;
  const newest = line.checkpoint.number;
  const tail = (from: number) => askFrames(requests, { from, count: firstWindow + 1 }, line.ended);
  const known = line.mark;
  if (head !== undefined) await bringUpTo(line, head);
  // Behind an older cache, frames may be missing.
  if (line.mark.number >= Math.max(1, newest)) {
    const [last, ...next] = await tail(line.mark.number);
    if (last !== undefined && line.accepts(last)) return next;
  }
  await noteSetBack(line, known, head?.mark);
  if (head === undefined) {
    await replica.replace({ mark: beforeFirstFrame, size: 0 }, []);
    return askFrames(requests, { from: 1, count: firstWindow }, line.ended);
  }
  await replica.replace(head, head.blocks);
  const [last, ...next] = await tail(newest);
  if (last !== undefined && line.accepts(last)) return next;
  throw line.lost(numberedName(framePrefix, newest));
}

/**
 * Reads an older cache on to the newest checkpoint, if that is cheaper than loading it. Its frames
 * may have been deleted and their numbers used again. But each names the one before it, so if the
 * cache arrives at the checkpoint's own frame, all of them were the right ones.
 */
async function bringUpTo(line: LogLine, head: CheckpointHead): Promise<void> {
  const { replica, requests } = line.node;
  const { number, storeId, weight } = head.mark;
  if (storeId !== line.mark.storeId || weight - line.mark.weight > 4 * head.size) return;
  while (line.mark.number < number) {
    await replica.room();
    const from = line.mark.number + 1;
    const count = Math.min(windowMax, number - line.mark.number);
    for (const { blob } of await askFrames(requests, { from, count }, line.ended)) {
      const frame = blob && orUndefined(() => decodeLogFrame(blob.bytes, ""));
      if (blob === undefined || frame === undefined || !continues(line.mark, frame)) return;
      replica.take(frame.entries, markAfter(line.mark, frame, blob.size));
    }
  }
}

/** A log without its newest frames looks like a shorter one. Only a cache can tell them apart. */
async function noteSetBack(line: LogLine, known: LogMark, newest?: LogMark): Promise<void> {
  const { requests, onSetBack } = line.node;
  if (onSetBack === undefined || known.number === 0) return;
  const isPassed = known.storeId === newest?.storeId && known.number < newest.number;
  // Clean-up may have deleted such a frame.
  if (isPassed && line.start.at - known.time >= requests.ports.times.trustMs) return;
  const name = numberedName(framePrefix, known.number);
  const { at, blob } = await requests.get(name, undefined, { signal: line.ended });
  line.refuseUntrusted(at);
  if (orUndefined(() => blob && decodeLogFrame(blob.bytes, "").id) !== known.id) onSetBack(known);
}

type CheckpointHead = Awaited<ReturnType<typeof readHead>>;

async function readHead(line: LogLine) {
  const { requests } = line.node;
  const { number } = line.checkpoint;
  const name = numberedName(checkpointPrefix, number);
  const place = requests.place(name);
  const signal = line.ended;
  const { at, blob } = await requests.get(name, { from: 0, length: headBytes }, { signal });
  line.refuseUntrusted(at);
  if (blob === undefined) throw line.lost(name);
  const { bytes, size } = blob;
  const { mark, end } = checkpointHead(bytes, place);
  if (mark.number !== number) throw new StoreFailure("corrupt", `${place} holds another number`);
  line.checkpoint = { number, size };
  const gone = (): Error => new StoreFailure("outdated", `${place} was deleted while it was read`);
  async function* rest(): AsyncGenerator<Uint8Array> {
    yield bytes.subarray(end);
    yield* requests.read(name, { from: bytes.length, to: size, gone }, signal);
  }
  return { mark, size, blocks: { [Symbol.asyncIterator]: () => checkpointBlocks(rest(), place) } };
}

/** Of several nodes that found a store at once, the first decides what kind it is. */
async function found(line: LogLine, founding: () => Promise<string | undefined>): Promise<void> {
  const keyNote = await founding();
  if (!(await line.append({ kind: "found", entries: [], keyNote }))) await line.follow();
}
