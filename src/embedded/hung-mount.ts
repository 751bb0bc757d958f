/**
 * A shared log repeats its requests for minutes, to outlast a restart of the file server. A caller
 * whose wait is over, or that closes the store, does not sit through that.
 */
import { failure } from "../api/errors.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { noResponseError, progressIn, tickMs } from "../platform/files/mount-calls.ts";

const hungMsMin = 10_000;

interface MountWatch {
  readonly clock: ClientClock;
  readonly directory: string;
  readonly afterMs: number;
}

/** Aborts the signal of `work` with `store_unavailable`, once the mount hangs after `afterMs`. */
export async function unlessHung<T>(
  { clock, directory, afterMs }: MountWatch,
  work: (hung: AbortSignal) => Promise<T>,
): Promise<T> {
  const hung = new AbortController();
  let before: number | undefined;
  let hungMs = 0;
  const check = (): void => {
    const progress = progressIn(directory);
    hungMs = progress !== undefined && progress === before ? hungMs + tickMs : 0;
    before = progress;
    if (hungMs < hungMsMin) {
      timer = clock.schedule(tickMs, check);
      return;
    }
    const cause = noResponseError(`disk://${directory}`, hungMsMin);
    hung.abort(failure("store_unavailable", cause.message, { cause, outcomeUnknown: true }));
  };
  let timer = clock.schedule(Math.max(0, afterMs - hungMsMin) + tickMs, check);
  try {
    return await work(hung.signal);
  } finally {
    timer.cancel();
  }
}
