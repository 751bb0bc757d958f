/** Polls one server and follows its event stream. */

import { LockdError } from "../api/errors.ts";
import { describeFailure } from "../cli/output/failure-report.ts";
import { pauseOrAbort } from "../cli/pause.ts";
import { isRefusal, refusedPauseMs } from "../cli/queue/reconnect.ts";
import type { Dashboard } from "./dashboard.ts";
import type { DashboardSource, Happening } from "./source/dashboard-source.ts";
import { lookRequest, questionOf, queueId } from "./view-model/looks.ts";
import type { DashboardState, HappenedBatch, QueueTally, ServerState } from "./view-model/state.ts";

/** A slower poll counts as failed, so that a hung server shows as unreachable. */
const lookTimeoutMs = 5_000;

/** After failures, the poll interval grows from the refresh interval up to this. */
const retryMsMax = 5_000;

/** Events are collected for this long and then dispatched together. */
const eventBatchMs = 200;

/** In a larger burst only the newest events are shown, but all are counted. */
const eventsPerBatchMax = 200;

export interface Watched {
  readonly dashboard: Dashboard;
  readonly source: DashboardSource;
  readonly server: number;
}

export interface Watching {
  /** Polls immediately, even while paused. */
  readonly wake: () => void;
  /** Resolves once the signal has aborted and both loops have ended. */
  readonly ended: Promise<unknown>;
}

export function watch(watched: Watched, signal: AbortSignal): Watching {
  let woken = new AbortController();
  const wake = (): void => woken.abort();
  signal.addEventListener("abort", wake);
  const looking = async (): Promise<void> => {
    const { dashboard, source, server } = watched;
    let isWoken = false;
    let failures = 0;
    let isAsking = false;
    while (!signal.aborted) {
      let isRefused = false;
      if (!dashboard.state.paused || isWoken) {
        const event = await lookAt(dashboard.state, source, server, signal).catch(
          (error: unknown) => {
            isRefused = isRefusal(error);
            return lookFailure(server, error);
          },
        );
        if (signal.aborted) return;
        dashboard.dispatch(event);
        failures = event.kind === "looked" ? 0 : failures + 1;
        // Not awaited: a frozen standby must not hold up the next poll.
        if (!isAsking) {
          isAsking = true;
          void askOwners(watched, signal).finally(() => {
            isAsking = false;
          });
        }
      }
      const { refreshMs } = dashboard.state;
      const longest = Math.max(refreshMs, retryMsMax);
      const pauseMs = Math.min(longest, refreshMs * Math.max(1, failures));
      await pauseOrAbort(isRefused ? Math.max(pauseMs, refusedPauseMs) : pauseMs, woken.signal);
      isWoken = woken.signal.aborted;
      if (isWoken) woken = new AbortController();
    }
  };
  return { wake, ended: Promise.all([looking(), follow(watched, signal)]) };
}

async function askOwners({ dashboard, source, server }: Watched, signal: AbortSignal) {
  const { phase, owners: before } = dashboard.state.servers[server] ?? {};
  const owners = phase === "lost" ? undefined : await source.owners?.(phase === "live", signal);
  if (owners !== before && !signal.aborted) dashboard.dispatch({ kind: "owners", server, owners });
}

/** Gives up on a server that hangs. @throws timeout, or what `ask` throws */
export async function inTime<Answer>(
  ask: (signal: AbortSignal) => Promise<Answer>,
  stopping?: AbortSignal,
): Promise<Answer> {
  const limit = AbortSignal.timeout(lookTimeoutMs);
  try {
    return await ask(stopping === undefined ? limit : AbortSignal.any([stopping, limit]));
  } catch (cause) {
    if (!limit.aborted) throw cause;
    throw new LockdError("timeout", `no answer within ${lookTimeoutMs / 1000}s`, { cause });
  }
}

/** Polls once and returns the `looked` event. @throws timeout, or the source's error */
export async function lookAt(
  state: DashboardState,
  source: Pick<DashboardSource, "look">,
  server: number,
  stopping?: AbortSignal,
) {
  const request = lookRequest(state, server);
  const look = await inTime((signal) => source.look(request, signal), stopping);
  const question = questionOf(request);
  return { kind: "looked", server, look, question, nowMs: Date.now() } as const;
}

export function lookFailure(server: number, error: unknown) {
  const failure = describeFailure(error);
  return { kind: "lookFailed", server, failure, nowMs: Date.now() } as const;
}

/** Follows the event stream; after a disconnect it reconnects and resumes from the last id. */
async function follow({ dashboard, source, server }: Watched, signal: AbortSignal): Promise<void> {
  const say = (following: ServerState["following"]): void => {
    const isNew = dashboard.state.servers[server]?.following !== following;
    if (isNew && !signal.aborted) dashboard.dispatch({ kind: "following", server, following });
  };
  const add = inBatches((batch) => {
    if (!signal.aborted) dashboard.dispatch({ kind: "happened", server, ...batch });
  });
  let last: string | undefined;
  while (!signal.aborted) {
    let pauseMs = retryMsMax / 2;
    try {
      const stream = await source.follow(last, signal);
      if (stream === undefined) return say("unavailable");
      say("yes");
      for await (const event of stream) {
        if (signal.aborted) break;
        last = event.id;
        if (event.kind !== "ready") add(event);
      }
    } catch (error) {
      // Polling already reports the server's errors, so just retry.
      if (isRefusal(error)) pauseMs = refusedPauseMs;
    }
    say("no");
    await pauseOrAbort(pauseMs, signal);
  }
}

/** Returns a function that buffers events and passes them to `hand` every `eventBatchMs`. */
function inBatches(hand: (batch: HappenedBatch) => void): (event: Happening) => void {
  const events: Happening[] = [];
  const tally = new Map<string, QueueTally>();
  let skipped = 0;
  const flush = (): void => {
    const batch = {
      events: [...gapBefore(events[0], skipped), ...events.splice(0)],
      tally: new Map(tally),
    };
    tally.clear();
    skipped = 0;
    hand(batch);
  };
  return (event) => {
    if (events.push(event) === 1) setTimeout(flush, eventBatchMs).unref();
    if (events.length > eventsPerBatchMax) {
      events.shift();
      skipped += 1;
    }
    count(tally, event);
  };
}

/** The row that stands for the events left out of a burst. */
function gapBefore(first: Happening | undefined, missed: number): readonly Happening[] {
  if (first === undefined || missed === 0) return [];
  return [{ id: `before ${first.id}`, kind: "missed", atUnixMs: first.atUnixMs, missed }];
}

/** Counts the messages enqueued and settled per queue. */
function count(tally: Map<string, QueueTally>, { kind, namespace = "", queue }: Happening): void {
  const isIn = kind === "queue_enqueued";
  if (queue === undefined || (!isIn && kind !== "queue_settled")) return;
  const id = queueId({ namespace, queue });
  const before = tally.get(id) ?? { in: 0, out: 0 };
  tally.set(id, { in: before.in + (isIn ? 1 : 0), out: before.out + (isIn ? 0 : 1) });
}
