/**
 * Sends batches that have waited for earlier ones in one request. A timeout or abort ends only the
 * wait of its own batch, and the request is given up once nobody waits for it.
 */
import type { EnqueueResult } from "../../api/queues.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { timerMsMax, untilAborted } from "../../platform/pause.ts";
import { limitedSignal } from "../calls/call-options.ts";
import { asUnknown } from "../calls/outcome.ts";
import type { CallLimit } from "../retry/call-limit.ts";
import type { Batch, EnqueueBatches, OutgoingMessage } from "./enqueue-batches.ts";
import { EnqueueOrder } from "./enqueue-order.ts";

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

/** Sees to it that each batch gets its outcome. */
export async function sendShared(
  batches: EnqueueBatches,
  all: readonly WaitingBatch[],
): Promise<void> {
  const members = all.filter(({ hasGivenUp }) => !hasGivenUp);
  if (members.length <= 1) return members[0]?.outcome.resolve(undefined);
  const messages = members.flatMap((member) => member.messages) as [OutgoingMessage];
  for (const member of members) member.mayBeStored = true;
  try {
    const results = (await batches.together(messages, sharedCall(members)))?.slice();
    if (results === undefined) return sendRefused(batches, members);
    for (const member of members) member.outcome.resolve(results.splice(0, member.messages.length));
  } catch (error) {
    for (const { outcome } of members) outcome.reject(error);
  }
}

/** A call that lasts as long as any of the members would wait. */
function sharedCall(members: readonly WaitingBatch[]): TransportCall {
  const unwanted = new AbortController();
  const ended = Promise.all(members.map((member) => member.ended.promise));
  void ended.then(() => unwanted.abort("no caller waits for this request"));
  const { signal } = unwanted;
  const limitsMs = members.flatMap(({ limit }) => limit.left.timeoutMs ?? []);
  const longestMs = Math.max(...limitsMs);
  if (limitsMs.length === members.length) return { signal, timeoutMs: longestMs };
  return { signal, silenceMsMin: Math.min(longestMs, timerMsMax) };
}

/** Requests of half the size find a wrong message soon, and unrelated groups go side by side. */
function sendRefused(batches: EnqueueBatches, members: readonly WaitingBatch[]): void {
  const size = 2 / members.length;
  const order = new EnqueueOrder<{ readonly size: number; readonly member: WaitingBatch }>();
  for (const member of members) {
    member.mayBeStored = false;
    const { ready, leave } = order.take(member.messages, () => ({ size, member }));
    void member.ended.promise.then(leave);
    if (ready === undefined) member.outcome.resolve(undefined);
    else
      void ready.then((half) =>
        sendShared(
          batches,
          half.map((entry) => entry.member),
        ),
      );
  }
}
