/** Reads a checkpoint: for a handle that opens, and for one that has fallen far behind. */
import { byBytes } from "../../../../platform/bytes/buffers.ts";
import { listLimitMax, StoreFailure } from "../../../../ports/store.ts";
import type { JournalEntry } from "../../../../storage/common/entry-frame.ts";
import { decodeCheckpointBlocks, decodeCheckpointHead } from "./checkpoint.ts";
import { stillHas } from "./failover-checks.ts";
import { decodeLogFrame, weightOf } from "./log-frame.ts";
import type { LogHandle } from "./log-handle.ts";
import { listCheckpoints } from "./log-maintenance.ts";
import { checkpointPrefix, framePrefix, numberedName } from "./log-objects.ts";
import type { Replica } from "./replica.ts";

/** Bytes of a checkpoint that are read with its head: all of it, for a small store. */
const headBytes = 256 * 1024;

/** More changes than this are read from the frames, which need not be in memory all at once. */
const changedBytesMax = 64 * 1024 * 1024;

export type CheckpointHead = Awaited<ReturnType<typeof readHead>>;

/** Also notes it as the newest checkpoint. @throws StoreFailure */
export async function readHead(handle: LogHandle, number: number) {
  const { requests } = handle.node;
  const name = numberedName(checkpointPrefix, number);
  const label = requests.labelOf(name);
  const signal = handle.ended;
  const { at, blob } = await requests.get(name, { from: 0, length: headBytes }, { signal });
  handle.refuseStale(at);
  if (blob === undefined) throw requests.missingError(name);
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

/** True if the checkpoint costs less to read than the frames from the replica up to it. */
export function isWorthLoading(head: CheckpointHead, { position, node }: LogHandle): boolean {
  const readsInBatches = node.requests.ports.blobs.turns !== undefined;
  const weight = weightOf(head.position, readsInBatches) - weightOf(position, readsInBatches);
  return weight > 4 * head.size;
}

/**
 * Moves an open handle to the newest checkpoint, if that is cheaper than reading the frames. What
 * has changed is applied like one large frame, so the replica stays whole, and the calls, uploads
 * and snapshots that use it go on. If anything is amiss, the frames are read, and show what it is.
 * @throws StoreFailure, if the handle has ended
 */
export async function skipToCheckpoint(handle: LogHandle): Promise<void> {
  const { requests, replica } = handle.node;
  const { position, ended: signal } = handle;
  handle.giveWay.noteForeignFrame();
  try {
    const { newest } = await listCheckpoints(requests, { signal });
    if (newest <= position.number) return;
    const head = await readHead(handle, newest);
    // The frame that changes the storage keys must be seen, to end their use and erase caches.
    const { storeId, keyNote } = head.position;
    if (storeId !== position.storeId || keyNote !== position.keyNote) return;
    if (!isWorthLoading(head, handle) || handle.maySkip?.() === false) return;
    const entries = await changesUpTo(head, replica);
    if (entries === undefined) return;
    // The checkpoint and the replica must be of one history, also if the store has failed over.
    const name = numberedName(framePrefix, newest);
    const got = await requests.get(name, undefined, { signal, check: stillHas(position) });
    handle.refuseStale(got.at);
    const frame = got.blob && decodeLogFrame(got.blob.bytes, requests.labelOf(name));
    if (frame?.id !== head.position.id || got.holds === false) return;
    if (handle.maySkip?.() === false) return;
    handle.onForeignFrame?.({ ...frame, kind: "plans", keyNote: undefined, entries });
    replica.applyFrame(entries, head.position);
    for (const entry of entries) handle.recent.add(entry.name);
    handle.matchesPosition(got);
  } catch (error) {
    if (!(error instanceof StoreFailure) || signal.aborted) throw error;
  }
}

/** The entries that turn the replica into the checkpoint. Undefined if they are too large. */
async function changesUpTo(head: CheckpointHead, replica: Replica) {
  const knownSeq = replica.position.seq;
  const written: JournalEntry[] = [];
  const deleted: string[] = [];
  const names = namesIn(replica);
  let known = names.next().value;
  let bytesLeft = changedBytesMax;
  for await (const block of head.blocks) {
    for (const { name, bytes, seq } of block) {
      for (; known !== undefined && byBytes(known, name) <= 0; known = names.next().value) {
        if (known !== name) deleted.push(known);
      }
      if (seq <= knownSeq || bytes === undefined) continue;
      // Copied, or one small record would keep its whole block in memory.
      written.push({ name, seq, bytes: Buffer.from(bytes) });
      bytesLeft -= name.length + bytes.length;
    }
    if (bytesLeft < 0) return undefined;
  }
  for (; known !== undefined; known = names.next().value) deleted.push(known);
  const deletions = deleted.map((name) => ({ name, seq: head.position.seq, bytes: undefined }));
  return [...written.sort((one, other) => one.seq - other.seq), ...deletions];
}

function* namesIn(replica: Replica): Generator<string, undefined> {
  for (let after: string | undefined, more = true; more;) {
    const page = replica.list("", { after, limit: listLimitMax });
    yield* page.names;
    after = page.names.at(-1);
    more = page.more;
  }
}
