import type { ClientClock } from "../../platform/client-ports.ts";
import { withinGrace } from "../../platform/pause.ts";

const abortGraceMs = 1_000;

/**
 * Leaves a commit some time for its response after an abort, or its caller would have to guess.
 * The signal that `commit` gets aborts when that time is over.
 * @throws what `unknown` makes of the abort's reason
 */
export async function despiteAbort<T>(
  clock: ClientClock,
  signal: AbortSignal,
  commit: (signal: AbortSignal) => Promise<T>,
  unknown: (reason: unknown) => unknown,
): Promise<T> {
  const late = new AbortController();
  const committing = commit(late.signal).then((result) => ({ result }));
  const ended = await withinGrace(clock, committing, signal, abortGraceMs);
  if (ended !== undefined) return ended.result;
  late.abort();
  throw unknown(signal.reason);
}
