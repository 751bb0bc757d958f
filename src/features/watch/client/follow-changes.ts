import { errorEntry } from "../../../api/error-registry.ts";
import { LockdApiError } from "../../../api/errors.ts";
import type { ChangeEvent, ChangesRequest, Observation } from "../../../api/observation.ts";
import { isTransient } from "../../../client/calls/call-options.ts";
import { doublingPauses } from "../../../client/retry/backoff.ts";
import {
  giveUp,
  type RetryPolicy,
  retryAfter,
  retryStream,
  StreamEnded,
} from "../../../client/retry/retry.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { KnownStates } from "./known-states.ts";

/** Milliseconds before a stream of changes is opened again. */
const followPauseMs = doublingPauses(100, 5_000);

interface FollowOptions {
  readonly clock: ClientClock;
  /** Ends the stream; aborting is no error. */
  readonly signal: AbortSignal;
  readonly correlationId?: string | undefined;
  /** Called before each reconnect, with the error, or `undefined` if the stream just ended. */
  readonly onInterruption?: ((error: unknown) => void) | undefined;
}

/**
 * Follows changes until the signal aborts: resumes a broken stream where it broke, and reports no
 * state of a key twice. With a key or a prefix, no commit is lost however often it breaks.
 * Rejects when the first stream cannot be opened, or on an error that is not transient.
 */
export function followChanges(
  observation: Observation,
  request: ChangesRequest,
  options: FollowOptions,
): AsyncGenerator<ChangeEvent> {
  const { signal, clock, correlationId, onInterruption } = options;
  const known =
    (request.key ?? request.prefix) === undefined ? undefined : new KnownStates(request);
  // The watch has to know all states, to tell which ones have changed during a break.
  const fromVersion = known ? 0 : request.fromVersion;
  let { after } = request;
  let wasOpen = false;
  /** Interruptions since a stream was last ready. */
  let interruptions = 0;
  async function* followOnce(): AsyncGenerator<ChangeEvent> {
    signal.throwIfAborted();
    const stream = await observation.changes(
      { ...request, after, fromVersion },
      { signal, correlationId },
    );
    known?.beginReading();
    wasOpen = true;
    try {
      for await (const event of stream) {
        after = event.id;
        if (event.kind === "ready") interruptions = 0;
        yield* known?.news(event) ?? [event];
      }
    } finally {
      await stream.close();
    }
  }
  const policy: RetryPolicy = (error) => {
    const hasEnded = error instanceof StreamEnded;
    const isRetryable = error instanceof LockdApiError && errorEntry(error.code)?.retryable;
    const isWorthwhile = wasOpen && (hasEnded || isRetryable || isTransient(error));
    // A server can be restarted on a store that has replaced its own, but this process cannot.
    const isReplaced = error instanceof LockdApiError && error.code === "store_replaced";
    if (signal.aborted || !isWorthwhile || (isReplaced && !error.endpoint)) return giveUp(error);
    onInterruption?.(hasEnded ? undefined : error);
    interruptions += 1;
    return retryAfter(followPauseMs(interruptions));
  };
  const endsQuietly = () => signal.aborted;
  return retryStream(followOnce, { clock, signal, policy, endless: true, endsQuietly });
}
