/** The plots of a queue, and what the dashboard says of its backlog. */
import { expect, onTestFinished, test } from "vitest";
import type { QueueSummary } from "../../src/api/queues.ts";
import { cellWidth } from "../../src/cli/output/cells.ts";
import { asciiGlyphs, lineText } from "../../src/tui/view/line.ts";
import { pointsOf } from "../../src/tui/view-model/queue-history.ts";
import { focused } from "../../src/tui/view-model/state.ts";
import { testEngine } from "../support/test-engine.ts";
import { screenLines } from "./support/drawing.ts";
import { DashboardDriver } from "./support/driver.ts";
import { liveDashboard } from "./support/live-dashboard.ts";
import {
  sampleLease,
  sampleNowMs,
  sampleQueueDetail,
  sampleQueues,
} from "./support/sample-data.ts";

const emails = { ...(sampleQueues[0] as QueueSummary), dead: 0 };
const series = (length: number, of: (at: number) => number) =>
  Array.from({ length }, (_, at) => of(at));

class QueueDriver extends DashboardDriver {
  nowMs = sampleNowMs;

  constructor(following: "yes" | "no" = "yes") {
    super();
    this.dispatch({ kind: "following", server: 0, following }).type("3");
  }

  /** A poll every 2 s, each after 12 arrivals and 6 completions. */
  sees(backlogs: readonly number[], more: Partial<QueueSummary> = {}): this {
    const tally = new Map([["default/emails", { in: 12, out: 6 }]]);
    for (const ready of backlogs) {
      this.nowMs += 2_000;
      this.dispatch({ kind: "eventsReceived", server: 0, events: [], tally });
      this.poll(
        { leases: [], transactions: [], queues: [{ ...emails, ready, ...more }] },
        this.nowMs,
      );
    }
    return this;
  }

  page(): string {
    return this.press("enter").answer(sampleQueueDetail(emails)).screen;
  }

  get points() {
    return pointsOf(focused(this.state).history, emails);
  }
}

test.for([
  [0, /emails +_⣀+⣤+⣶+⣿ ↑/],
  [100_000, /emails +⣿+ ↑/],
] as const)("a row shows a backlog grow from %d, as does the first screen", ([from, plot]) => {
  const driver = new QueueDriver().sees(series(24, (at) => from + at));
  expect(driver.screen).toMatch(plot);
  expect(driver.type("1").screen).toMatch(/the backlog grows in default\/emails.*emails .* ↑/s);
});

test("a backlog that has lost a third does not look drained, nor as high as the row", () => {
  const driver = new QueueDriver().sees(series(22, (at) => 70 - at));
  expect(driver.screen).toMatch(/emails +⣿+⣶+ ↓/);
  driver.poll(
    { leases: [sampleLease(1)], transactions: [], queues: [{ ...emails, ready: 49 }] },
    driver.nowMs,
  );
  expect(driver.type("1").screen).toMatch(/emails +▆+▅+ ↓/);
});

test.for<[string, number[], string]>([
  ["steady growth", series(20, (at) => 50 + at), "grows by 30 a minute"],
  ["slow growth", series(200, (at) => 50 + Math.floor(at / 30)), "grows by 1.0 a minute"],
  ["a drain", series(21, (at) => 100 - 2 * at), "shrinks by 60 a minute; gone in about 1m"],
  ["a batch that is drained", [0, 0, 0, 0, 900, 890, 880, 870], "shrinks by 300 a minute"],
  ["growth that has turned", series(120, (at) => 200 - Math.abs(100 - at)), "shrinks by 30"],
  ["a drain that has stalled", series(60, (at) => Math.max(100, 500 - 10 * at)), "neither"],
  ["noise", series(40, (at) => 50 + ((at * 7) % 11)), "neither"],
  ["one batch", [3, 3, 3, 3, 5_003, 5_003, 5_003, 5_003], "neither"],
  ["regular batches", series(40, (at) => 9 + 100 * Math.floor(at / 8)), "grows"],
  ["one more message", [5, 5, 6, 6], "neither"],
  ["too few polls", [5, 50, 95], "trend not known"],
  ["an empty queue", [9, 6, 3, 0], "none"],
])("the page tells %s", ([, backlogs, text]) => {
  expect(new QueueDriver().sees(backlogs).page()).toContain(`backlog    ${text}`);
});

test("the page plots ten minutes at most, with scales, in any width and in ASCII", () => {
  const driver = new QueueDriver().sees([9_000, ...series(400, (at) => (at < 300 ? 40 : 70))]);
  const page = driver.page();
  expect(page).toMatch(/backlog 70 +arrivals\/s 6.0 +completions\/s 3.0\n +70│ +█+ +6│█+ +6│\n/);
  expect(page).toMatch(/\n +0│█+ +0│█+ +0│█+\n +10m/);
  expect(driver.points).toHaveLength(300);
  for (let columns = 40; columns <= 170; columns += 1) {
    const { state } = driver.dispatch({ kind: "resized", columns, rows: 23 });
    for (const shown of [state, { ...state, overlay: undefined }]) {
      const lines = screenLines({ state: shown, glyphs: asciiGlyphs }).map(lineText);
      expect(Math.max(...lines.map(cellWidth))).toBeLessThanOrEqual(columns);
      expect(lines.join("")).toMatch(/^[ -~]*$/);
    }
  }
});

test("time without data is a gap, and an unreachable server has no trend", () => {
  const driver = new QueueDriver().sees(series(10, () => 0));
  driver.nowMs += 20_000;
  expect(driver.sees(series(10, (at) => at + 1)).screen).toMatch(/_+ +[⣀-⣿]+ ↑/);
  const failure = { code: "transport", detail: "down" };
  driver.dispatch({ kind: "pollFailed", server: 0, failure, nowMs: driver.nowMs + 1_000 });
  expect(driver.screen).not.toContain("↑");
  expect(driver.sees([1]).points.at(-1)).toMatchObject({ fromMs: driver.nowMs, inRate: undefined });
});

test("a row of ten minutes still shows its first backlog, and a short gap", () => {
  const driver = new QueueDriver().sees([0, ...series(150, () => 19)]);
  driver.nowMs += 10_000;
  expect(driver.sees(series(120, () => 19)).screen).toContain("_⣿⣿⣿ ⣿⣿⣿");
});

test("rates are unknown without events, and while some may be missing", () => {
  expect(new QueueDriver("no").sees([1, 2]).page()).toMatch(/arrivals\/s - +completions\/s -/);
  const driver = new QueueDriver().sees([1, 1]);
  driver.dispatch({ kind: "following", server: 0, following: "yes" }).sees([1, 1]);
  driver.dispatch({ kind: "eventsReceived", server: 0, events: [], tally: undefined }).sees([1, 1]);
  expect(driver.points.map(({ inRate }) => inRate ?? "?").join("")).toBe("?6?6?6");
});

test("retries are backlog, an unlisted queue is empty, and an uncounted one is unknown", () => {
  const driver = new QueueDriver().sees([1], { retrying: 2 }).sees([1], { atLeast: ["messages"] });
  driver.poll({ queues: [] }, driver.nowMs + 2_000);
  driver.poll({ queues: [], moreQueues: true }, driver.nowMs + 4_000);
  driver.type(":ns other\r").poll({ queues: [] }, driver.nowMs + 6_000);
  expect(driver.points.map(({ backlog }) => backlog ?? "?").join("")).toBe("3?0??");
});

test("without a server, polls find the arrivals and the completions", async () => {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const { type } = liveDashboard(engine, false, clock);
  const queue = "emails";
  for (let poll = 0; poll < 8; poll += 1) {
    await clock.advance(2_000);
    for (let at = 0; at < 6; at += 1) await engine.queues.enqueue({ queue }, Buffer.from("x"));
    const { messages } = await engine.observation.messages({ queue, limit: 2 });
    for (const { messageId } of messages) await engine.queues.cancel({ queue, messageId });
    await type("3");
  }
  expect(await type("\r")).toMatch(/grows by 120 a.*arrivals\/s 3.0\+ +completions\/s 1.0\+/s);
});

test("polls that share a sample lose none of its events", () => {
  const driver = new QueueDriver().sees([1]);
  const tally = new Map([["default/emails", { in: 2, out: 1 }]]);
  for (const afterMs of [250, 500, 750, 1_000]) {
    driver.dispatch({ kind: "eventsReceived", server: 0, events: [], tally });
    driver.poll({}, driver.nowMs + afterMs);
  }
  expect(driver.points.at(-1)).toMatchObject({ inRate: 8, outRate: 4 });
});

test("without events, a job that becomes a dead letter is no completion", () => {
  const driver = new QueueDriver("no").sees([10]);
  const queues = [{ ...emails, ready: 4, dead: 4 }];
  driver.poll({ queues, arrivals: new Map() }, driver.nowMs + 2_000);
  expect(driver.points.at(-1)).toMatchObject({ inRate: 0, outRate: 1 });
});
