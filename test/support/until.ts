import { setTimeout as sleep } from "node:timers/promises";
import { waitFailure } from "./flaky.ts";

/** How long a test waits without progress; long enough for a heavily loaded machine. */
const stillMsMax = 120_000;
const pauseMs = 10;

/** How late a cheap poll may come. One that starts a command may pause for longer. */
const pauseMsMax = 200;

/**
 * Polls until `condition` returns something other than `false` without throwing, and returns that.
 * There is no overall timeout: it fails when the result has stayed the same for two minutes,
 * because a busy machine still makes progress and a bug does not.
 */
export async function until<T>(condition: () => T | Promise<T>): Promise<Exclude<T, false>> {
  const firstPollAt = performance.now();
  let stillSince = firstPollAt;
  let before: string | undefined;
  for (;;) {
    const pollAt = performance.now();
    const seen = await evaluate(condition);
    if ("found" in seen) return seen.found;
    const now = performance.now();
    if (seen.wrong.message !== before) stillSince = now;
    else if (now - stillSince > stillMsMax) throw seen.wrong;
    before = seen.wrong.message;
    await sleep(pauseAfter({ waitedMs: now - firstPollAt, pollMs: now - pollAt }));
  }
}

/** The pause grows with the wait, or the polls would take the CPU from what they wait for. */
export function pauseAfter({ waitedMs, pollMs }: { waitedMs: number; pollMs: number }): number {
  const longestMs = Math.max(pauseMsMax, 2 * pollMs);
  return Math.max(pauseMs, Math.min(waitedMs / 4, longestMs));
}

async function evaluate<T>(
  condition: () => T | Promise<T>,
): Promise<{ readonly found: Exclude<T, false> } | { readonly wrong: Error }> {
  try {
    const found = await condition();
    if (found === false) return { wrong: waitFailure(String(condition)) };
    return { found: found as Exclude<T, false> };
  } catch (error) {
    return { wrong: error instanceof Error ? error : new Error(String(error)) };
  }
}

/**
 * For a case that needs something to happen within a real time limit: `attempt` returns `false` if
 * the machine was too slow for that, and is repeated with twice the time.
 */
export async function withGrowingTime<T>(
  attempt: (seconds: number) => Promise<T | false>,
): Promise<T> {
  for (let seconds = 1; 1_000 * seconds < stillMsMax; seconds *= 2) {
    const found = await attempt(seconds);
    if (found !== false) return found;
  }
  throw new Error(`no time is enough for: ${attempt}`);
}

/**
 * The value of `read` once it stops changing. Counts turns of the event loop rather than time, so
 * that all pending work has run however busy the machine is.
 */
export async function standsStill<T>(read: () => T): Promise<T> {
  let value = read();
  for (let turns = 0; turns < 40; turns += 1) {
    await sleep(pauseMs);
    const now = read();
    if (now !== value) turns = 0;
    value = now;
  }
  return value;
}
