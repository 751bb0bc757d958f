/**
 * A shared log repeats its requests for minutes, to outlast a restart of the file server. A caller
 * whose wait is over, or that closes the store, does not sit through that.
 */
import { failure } from "../api/errors.ts";
import type { ClientClock } from "../platform/client-ports.ts";
import { hungForMs, noResponseError } from "../platform/files/mount-calls.ts";

const hungMsMin = 10_000;
const checkEveryMs = 1_000;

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
  const check = (): void => {
    if (hungForMs(directory) < hungMsMin) {
      timer = clock.schedule(checkEveryMs, check);
      return;
    }
    const cause = noResponseError(`disk://${directory}`, hungMsMin);
    hung.abort(failure("store_unavailable", cause.message, { cause, outcomeUnknown: true }));
  };
  let timer = clock.schedule(afterMs + checkEveryMs, check);
  try {
    return await work(hung.signal);
  } finally {
    timer.cancel();
  }
}
