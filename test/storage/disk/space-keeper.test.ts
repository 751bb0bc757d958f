import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { type ShrinkProgress, shrinkBytesMin } from "../../../src/storage/disk/shrink.ts";
import { SpaceKeeper } from "../../../src/storage/disk/space-keeper.ts";
import { until } from "../../support/until.ts";

test.each([
  ["more", 1],
  ["later", 1],
  ["done", 0],
] as const)(
  "a step that ends with %s during the close is followed by %i more",
  async (end, steps) => {
    const directory = mkdtempSync(path.join(tmpdir(), "lockd-space-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    writeFileSync(path.join(directory, "lockd.db"), Buffer.alloc(2 * shrinkBytesMin));
    const step = Promise.withResolvers<ShrinkProgress>();
    const shrink = vi.fn(() => step.promise);
    const pages = () => ({ usedBytes: 0, unusedBytes: 0, isIncremental: true });
    const keeper = new SpaceKeeper({ directory, pendingBytes: () => 0, pages, shrink });
    keeper.shrinkSoon(0);
    await until(() => shrink.mock.calls.length === 1);
    const stopping = keeper.stop();
    step.resolve(end);
    await stopping;
    const closingStep = vi.fn(() => "done" as const);
    await keeper.finish(closingStep, () => {});
    expect(closingStep).toHaveBeenCalledTimes(steps);
  },
);
