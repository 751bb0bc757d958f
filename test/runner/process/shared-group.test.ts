/** Whose an orphan is, when the system hides its environment. */
import { expect, test } from "vitest";
import type { ProcessEntry } from "../../../src/runner/process/process-entry.ts";
import { isOwnStray } from "../../../src/runner/process/shared-group.ts";

/** A script with the id 10 has started the runner 11, which has been killed. */
const shared = { id: 10, members: [10, 11], callers: [10] };

function entry(pid: number, parent: number, startTime: number): ProcessEntry {
  const state = { zombie: false, blocked: false };
  return { pid, parent, startTime, group: 10, session: 10, name: "sh", ...state };
}

const script = entry(10, 9, 0);
const stray = entry(50, 1, 5_000);

test.for([
  ["earlier", entry(90, 10, 4_000), false],
  ["earlier in the same second", entry(40, 10, 5_000), false],
  ["later in the same second", entry(60, 10, 5_000), true],
  ["later", entry(20, 10, 6_000), true],
] as const)("the script has started another program %s", ([, sibling, isOwn]) => {
  expect(isOwnStray(stray, shared, [script, sibling, stray])).toBe(isOwn);
});

test("an orphan in a pipeline may be anybody's", () => {
  expect(isOwnStray(stray, shared, [script, stray])).toBe(true);
  expect(isOwnStray(stray, { ...shared, members: [10, 11, 12] }, [script, stray])).toBe(false);
});
