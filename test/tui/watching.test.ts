/** Watches fake lockds that fail, hang or flood events. */
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { untilAborted } from "../../src/platform/pause.ts";
import { Dashboard } from "../../src/tui/dashboard.ts";
import { runEffect } from "../../src/tui/effects.ts";
import type {
  DashboardSource,
  PollRequest,
  SourceLimits,
} from "../../src/tui/source/dashboard-source.ts";
import { type Effect, focused, initialState } from "../../src/tui/view-model/state.ts";
import { poll, watch, withTimeout } from "../../src/tui/watching.ts";
import { standsStill, until } from "../support/until.ts";
import { FakeSource, sampleNowMs } from "./support/sample-data.ts";

const stops: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  await Promise.all(stops.splice(0).map((stop) => stop()));
});

function dashboard(refreshMs = 20, pacesCounts = false): Dashboard {
  const size = { columns: 80, rows: 23 };
  const options = { labels: ["one"], writable: true, refreshMs, pacesCounts, size };
  return new Dashboard(initialState({ ...options, nowMs: sampleNowMs }), () => {});
}

function watched(source: DashboardSource, made: Dashboard) {
  const stopping = new AbortController();
  const { wake, ended } = watch({ dashboard: made, source, server: 0 }, stopping.signal);
  const stop = () => {
    stopping.abort();
    return ended;
  };
  stops.push(stop);
  return { wake, stop };
}

test("keeps polling through failures, and recovers", async () => {
  const made = dashboard();
  let isDown = false;
  const good = new FakeSource();
  const source: DashboardSource = Object.assign(Object.create(good), {
    poll: async (...words: Parameters<DashboardSource["poll"]>) => {
      if (isDown) throw new Error("gone");
      return good.poll(words[0]);
    },
  });
  watched(source, made);
  await until(() => good.polls >= 3);
  isDown = true;
  await until(() => focused(made.state).phase === "lost");
  expect(focused(made.state).failure).toEqual({ code: "internal", detail: "gone" });
  expect(focused(made.state).snapshot).toBeDefined();
  isDown = false;
  await until(() => focused(made.state).phase === "live");
});

test("a pause stops polling; waking polls once", async () => {
  const made = dashboard();
  const source = new FakeSource();
  const { wake } = watched(source, made);
  await until(() => source.polls > 0);
  made.dispatch({ kind: "key", press: { name: "character", text: "p" } });
  const polls = await standsStill(() => source.polls);
  wake();
  await until(() => source.polls === polls + 1);
});

test("stops while a poll hangs", async () => {
  const made = dashboard();
  let isAborted = false;
  const hanging: DashboardSource = Object.assign(Object.create(new FakeSource()), {
    poll: (_: unknown, signal: AbortSignal) =>
      new Promise((_resolve, reject) => {
        signal.addEventListener("abort", () => {
          isAborted = true;
          reject(signal.reason as Error);
        });
      }),
  });
  const { stop } = watched(hanging, made);
  await stop();
  expect(isAborted).toBe(true);
  expect(focused(made.state).phase).toBe("connecting");
});

test("a long count of a directory is reported, and is followed by a pause", async () => {
  const made = dashboard(20, true);
  vi.spyOn(process, "cpuUsage").mockReturnValue({ user: 400_000, system: 0 });
  onTestFinished(() => void vi.restoreAllMocks());
  let count = Promise.withResolvers<void>();
  const source = new FakeSource();
  const slow = async (request: PollRequest) => count.promise.then(() => source.poll(request));
  const { wake } = watched(
    Object.assign(new FakeSource(), { poll: slow, countsItself: () => true }),
    made,
  );
  for (const polls of [1, 2]) {
    await until(() => focused(made.state).isCounting === true);
    count.resolve();
    count = Promise.withResolvers();
    await until(() => source.polls === polls && !focused(made.state).isCounting);
  }
  count.resolve();
  expect(await standsStill(() => source.polls)).toBe(2);
  wake();
  await until(() => source.polls === 3);
});

test("a count that only waits for a busy machine costs no more than its CPU time", async () => {
  vi.spyOn(process, "cpuUsage").mockReturnValue({ user: 2_000, system: 1_000 });
  vi.spyOn(performance, "now").mockReturnValueOnce(0).mockReturnValueOnce(900);
  onTestFinished(() => void vi.restoreAllMocks());
  const source = Object.assign(new FakeSource(), { countsItself: () => true });
  expect(await poll(dashboard().state, source, 0)).toMatchObject({ tookMs: 900, countMs: 3 });
});

describe("the time limit", () => {
  beforeEach(() => {
    vi.useFakeTimers();
    return () => void vi.useRealTimers();
  });

  function hanging(limits: SourceLimits) {
    const seen = { error: undefined as unknown };
    const never = (signal: AbortSignal) => untilAborted(new Promise(() => {}), signal);
    withTimeout(limits, never).catch((error: unknown) => {
      seen.error = error;
    });
    return seen;
  }

  test.for([
    [undefined, 5],
    [1_000, 5],
    [60_000, 60],
  ] as const)("of a server with the timeout %s is %d s", async ([timeoutMs, seconds]) => {
    const seen = hanging({ timeoutMs });
    await vi.advanceTimersByTimeAsync(seconds * 1000 - 1);
    expect(seen.error).toBeUndefined();
    await vi.advanceTimersByTimeAsync(1);
    expect(seen.error).toMatchObject({
      code: "timeout",
      message: `no response within ${seconds}s`,
    });
  });

  test("does not hold for a directory, until a server takes it over", async () => {
    let isOwn = true;
    const seen = hanging({ countsItself: () => isOwn });
    await vi.advanceTimersByTimeAsync(3_600_000);
    expect(seen.error).toBeUndefined();
    isOwn = false;
    await vi.advanceTimersByTimeAsync(5_000);
    expect(seen.error).toMatchObject({ code: "timeout" });
  });
});

function talliesOf(made: Dashboard) {
  const { mock } = vi.spyOn(made, "dispatch");
  return () =>
    mock.calls.flatMap(([event]) => (event.kind === "eventsReceived" ? [event.tally] : []));
}

test("only an ack is a completion, and a batch with missed events has no counts", async () => {
  const made = dashboard(60_000);
  const tallies = talliesOf(made);
  const settled = { id: "1", atUnixMs: 0, kind: "queue_settled", namespace: "n", queue: "q" };
  async function* events() {
    yield { id: "0", atUnixMs: 0, kind: "missed" };
    await until(() => tallies().length === 1);
    for (const outcome of ["ack", "nack", "defer", "cancelled"]) yield { ...settled, outcome };
  }
  const stream = events();
  watched(Object.assign(new FakeSource(), { follow: async () => stream }), made);
  await until(() => tallies().length === 2);
  expect(tallies()).toEqual([undefined, new Map([["n/q", { in: 0, out: 1 }]])]);
});

test("a burst of events arrives in few batches, the newest kept, all counted", async () => {
  const made = dashboard(60_000);
  const tallies = talliesOf(made);
  let batches = 0;
  made.subscribe(() => {
    batches += 1;
  });
  watched(new FakeSource({ events: 10_000 }), made);
  await until(() => focused(made.state).events.at(-1)?.id === "9999");
  const { events } = focused(made.state);
  expect(events.reduce((sum, { missed = 1 }) => sum + missed, 0)).toBe(10_000);
  expect(events[0]?.kind).toBe("missed");
  expect(tallies().reduce((sum, one) => sum + (one?.get("default/emails")?.in ?? 0), 0)).toBe(
    2_500,
  );
  expect(batches).toBeLessThan(100);
});

test("a server without an event stream is asked once and marked so", async () => {
  const made = dashboard();
  watched(new FakeSource({ hasEvents: false }), made);
  await until(() => focused(made.state).following === "unavailable");
});

test("effects dispatch their results and their failures", async () => {
  const made = dashboard();
  const source = new FakeSource();
  const written: string[] = [];
  const ports = {
    sources: [source],
    quit: () => {},
    wake: () => {},
    watchIsland: () => {},
    writeTerminal: (text: string) => written.push(text),
    signal: new AbortController().signal,
  };
  const run = (effect: Effect) => void runEffect(ports, effect, made.dispatch);
  const action = {
    kind: "redrive",
    namespace: "default",
    queue: "emails",
    count: 2,
    isAtLeast: false,
  } as const;
  run({ kind: "act", server: 0, action });
  await until(() => made.state.notice?.text === "redrive done");
  expect(source.actions).toEqual([action]);
  run({ kind: "act", server: 7, action });
  await until(() => made.state.notice?.tone === "bad");
  run({ kind: "copy", text: "dc2n19irpqc3go6bsp7g" });
  await until(() => made.state.notice?.text === "copied dc2n19irpqc3go6bsp7g");
  expect(written).toEqual(["\u001b]52;c;ZGMybjE5aXJwcWMzZ282YnNwN2c=\u0007"]);
  run({ kind: "copy", text: "x".repeat(60_000) });
  await until(() => made.state.notice?.text.startsWith("too_long") === true);
  expect(written).toHaveLength(1);
});
