/**
 * Notices that a bucket or a shared directory was emptied, replaced or set back. A poll asks only
 * for the next frame, so such a store looks like one to which nobody writes.
 */
import { StoreFailure } from "../../../../ports/store.ts";
import type { LogHandle } from "./log-handle.ts";
import { framePrefix, numberedName } from "./log-objects.ts";

/** A check follows this many polls without a new frame, if they have taken this long. */
const quietPollsMin = 3;
const quietMsMin = 5_000;

/** Holds a frame's id, unless its head is unusually long. */
const headRange = { from: 0, length: 1_024 };

/**
 * Returns a function to call after each poll. It rejects with StoreFailure "replaced" while the
 * store lacks the handle's last frame. The handle does not end: the next one would create a new
 * store, perhaps in the middle of a copy that brings the old one back.
 */
export function replacementCheck(handle: LogHandle): () => Promise<void> {
  const { requests } = handle.node;
  let quiet = { id: "", polls: 0, sinceMs: 0 };
  return async () => {
    const { id, number } = handle.position;
    // A service that fails over checks the last frame with each poll.
    if (handle.failover.isActive || number === 0) return;
    const nowMs = requests.clock.monotonicMs();
    if (id !== quiet.id) quiet = { id, polls: 0, sinceMs: nowMs };
    quiet.polls += 1;
    if (quiet.polls < quietPollsMin || nowMs - quiet.sinceMs < quietMsMin) return;
    const name = numberedName(framePrefix, number);
    for (const range of [headRange, undefined]) {
      const { at, blob } = await requests.get(name, range, { signal: handle.ended });
      handle.refuseStale(at);
      if (blob?.bytes.includes(id) !== true) continue;
      quiet = { id, polls: 0, sinceMs: nowMs };
      return;
    }
    const what = "was deleted, replaced or set back while this process used it";
    throw new StoreFailure("replaced", `${handle.label} ${what}`);
  };
}
