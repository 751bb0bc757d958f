/**
 * Sends batches that have waited for earlier ones in one request. A timeout or abort ends only the
 * wait of its own batch, and the request is given up once nobody waits for it.
 */
import type { EnqueueResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { untilAborted } from "../../platform/pause.ts";
import { limitedSignal } from "../calls/call-options.ts";
import { asUnknown } from "../calls/outcome.ts";
import type { CallLimit } from "../retry/call-limit.ts";
import type { Batch, EnqueueBatches, OutgoingMessage } from "./enqueue-batches.ts";

export class WaitingBatch {
  readonly messages: Batch<OutgoingMessage>;
  readonly limit: CallLimit;
  readonly size: number;
  /** Its results; undefined if its caller is to send it alone. */
  readonly outcome = Promise.withResolvers<readonly EnqueueResult[] | undefined>();
  /** Its caller resolves this once it has finished with the batch. */
  readonly ended = Promise.withResolvers<void>();
  mayBeStored = false;
  #signal: AbortSignal | undefined;

  constructor(messages: Batch<OutgoingMessage>, limit: CallLimit, size: number) {
    this.messages = messages;
    this.limit = limit;
    // A call with an invalid timeout fails, so no other request may store its messages.
    const { timeoutMs = Infinity } = limit.left;
    this.size = timeoutMs > 0 ? size : Infinity;
  }

  get hasGivenUp(): boolean {
    return this.#signal?.aborted === true;
  }

  /** @throws the error of the shared request, the reason of an abort, or a timeout */
  async wait(clock: ClientClock) {
    const { signal, done } = limitedSignal(clock, this.limit.left, "enqueue");
    this.#signal = signal;
    try {
      // Thousands of listeners on the program's own signal would be slow, and cause a warning.
      const own = signal && signal === this.limit.left.signal ? AbortSignal.any([signal]) : signal;
      return await untilAborted(this.outcome.promise, own);
    } catch (error) {
      throw this.mayBeStored && error === signal?.reason ? asUnknown(error) : error;
    } finally {
      done();
    }
  }
}

/** Gives each batch its outcome, and resolves when their callers have finished with them. */
export async function sendShared(
  batches: EnqueueBatches,
  all: readonly WaitingBatch[],
): Promise<void> {
  const members = all.filter(({ hasGivenUp }) => !hasGivenUp);
  const ended = Promise.all(members.map((member) => member.ended.promise));
  if (members.length <= 1) members[0]?.outcome.resolve(undefined);
  else if (!(await sendOnce(batches, members, ended))) {
    // Halving finds a wrong message in few round trips.
    const half = Math.ceil(members.length / 2);
    await sendShared(batches, members.slice(0, half));
    await sendShared(batches, members.slice(half));
  }
  await ended;
}

/** Makes one request. False if it was refused: nothing is stored, and the members still wait. */
async function sendOnce(
  batches: EnqueueBatches,
  members: readonly WaitingBatch[],
  ended: Promise<unknown>,
): Promise<boolean> {
  const unwanted = new AbortController();
  void ended.then(() => unwanted.abort("no caller waits for this request"));
  const longestMs = Math.max(...members.map(({ limit }) => limit.left.timeoutMs ?? Infinity));
  const hasLimits = members.every(({ limit }) => limit.left.timeoutMs !== undefined);
  const call: TransportCall = {
    signal: unwanted.signal,
    timeoutMs: hasLimits ? longestMs : undefined,
  };
  const messages = members.flatMap((member) => member.messages) as [OutgoingMessage];
  for (const member of members) member.mayBeStored = true;
  try {
    const results = (await batches.together(messages, call))?.slice();
    for (const member of members) {
      if (results === undefined) member.mayBeStored = false;
      else member.outcome.resolve(results.splice(0, member.messages.length));
    }
    return results !== undefined;
  } catch (error) {
    for (const { outcome } of members) outcome.reject(error);
    return true;
  }
}
