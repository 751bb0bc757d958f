import { expect, test } from "vitest";
import { Dashboard, framesPerSecondMax } from "../../src/tui/dashboard.ts";
import { initialState } from "../../src/tui/view-model/state.ts";
import { madeUpNowMs } from "./support/made-up.ts";

test("a burst of changes does not exceed the frame rate", async () => {
  const size = { columns: 80, rows: 23 };
  const options = { labels: ["one"], writable: false, refreshMs: 2_000, size };
  const made = new Dashboard(initialState({ ...options, nowMs: madeUpNowMs }), () => {});
  let drawn = 0;
  made.subscribe(() => {
    drawn += 1;
  });
  const from = performance.now();
  let changes = 0;
  while (performance.now() - from < 600 || changes < 60 || drawn === 0) {
    made.dispatch({ kind: "tick", nowMs: madeUpNowMs + 1_000 * changes });
    changes += 1;
    await new Promise((resolve) => setImmediate(resolve));
  }
  const seconds = (performance.now() - from) / 1000;
  expect(drawn).toBeLessThanOrEqual(Math.ceil(seconds * framesPerSecondMax) + 1);
});
