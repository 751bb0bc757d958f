/** Pins the function calls of one operation on a store of 3,000 keys. They stand for its CPU. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import type { Cost } from "./count.ts";

const pins = {
  save: { embedded: 1569, client: 1053, server: 1104 },
  modify: { embedded: 556, client: 300, server: 352 },
  "bulk enqueue": { embedded: 159, client: 93, server: 181 },
  drain: { embedded: 695, client: 188, server: 632 },
};

/** In both directions, because a pin that is too high would hide the next rise. */
const margin = 0.1;

test("operations call as many functions as pinned", async ({ skip }) => {
  skip(process.platform !== "linux", "needs Linux, whose checks of file locks are counted");
  const sandbox = new Sandbox();
  const program = path.join(import.meta.dirname, "count.ts");
  const { child, ended } = sandbox.startProgram([process.execPath, program]);
  onTestFinished(() => {
    child.kill("SIGKILL");
    sandbox.remove();
  });
  const { code, stdout, stderr } = await ended;
  expect(code, stderr).toBe(0);
  const costs: Record<string, Cost> = JSON.parse(stdout);
  for (const [operation, sides] of Object.entries(pins)) {
    for (const [side, pinned] of Object.entries(sides)) {
      const title = `${operation}, ${side}`;
      const { calls, mostCalled } = costs[title] ?? expect.unreachable(`${title} was not counted`);
      const changed =
        `${title}: ${calls} function calls instead of ${pinned} (${mostCalled}). Before you pin ` +
        "a higher count, compare the rates with and without the change (bench/README.md)";
      expect.soft(Math.abs(calls / pinned - 1), changed).toBeLessThanOrEqual(margin);
    }
  }
});
