import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { closeWhenForgotten } from "../../src/platform/close-when-forgotten.ts";
import { collectGarbage } from "../support/open-resources.ts";
import { until } from "../support/until.ts";

test("a resource is closed once: when asked, or when it is forgotten", async () => {
  const [asked, forgotten, kept] = [vi.fn(async () => {}), vi.fn(), vi.fn(async () => {})];
  forgotten.mockRejectedValue(new Error("nobody is there to be told"));
  const closeKept = closeWhenForgotten({ close: kept });
  await closeWhenForgotten({ close: asked })();
  closeWhenForgotten({ close: forgotten });
  await until(() => {
    collectGarbage();
    expect(forgotten).toHaveBeenCalledOnce();
  });
  expect([asked.mock.calls.length, kept.mock.calls.length]).toEqual([1, 0]);
  await Promise.all([closeKept(), closeKept()]);
  expect(kept).toHaveBeenCalledOnce();
});

test("a loop that forgets resources and needs no memory does not pile them up", async () => {
  let open = 0;
  const close = async (): Promise<void> => {
    open -= 1;
  };
  collectGarbage();
  for (let count = 0; count < 3_000; count += 1) {
    open += 1;
    closeWhenForgotten({ close });
    await nextTurn();
  }
  expect(open).toBeLessThan(1_500);
});

test("resources that a program keeps reserve at most 256 MiB", async () => {
  const reserving = vi.spyOn(Buffer, "allocUnsafeSlow");
  onTestFinished(() => reserving.mockRestore());
  const closes = Array.from({ length: 3_000 }, () => closeWhenForgotten({ close: async () => {} }));
  const bytes = reserving.mock.calls.reduce((sum, [size]) => sum + size, 0);
  await Promise.all(closes.map((close) => close()));
  expect(bytes).toBeLessThanOrEqual(256 * 1024 * 1024);
});
