import { expect, test } from "vitest";
import { inOrderOf, interleave, rotate, type Step, seedOf } from "./rotate.ts";
import { stepsOf } from "./steps.ts";

const steps = (minutesOf: Record<string, number>): Step[] =>
  Object.entries(minutesOf).map(([command, minutes]) => ({ command, minutes }));
const commands = (list: readonly Step[]): string => list.map(({ command }) => command).join(" ");
const usualMinutes = 15;

test.each([
  ["a step that would end too late gives way to a shorter one", 1, 15, "a b d", "c e"],
  ["a slow machine runs fewer steps", 2, 15, "a d", "b c e"],
  ["a fast machine runs more steps", 0.5, 15, "a b c d e", ""],
  ["with little time, only a short step runs", 1, 3, "d", "a b c e"],
  ["a step that ends exactly at the limit runs", 1, 2, "d", "a b c e"],
  ["nothing runs if no time is left", 1, 0, "", "a b c d e"],
])("%s", async (_title, slowdown, minutesMax, ...expected) => {
  const { ran, left } = await rotate(
    steps({ a: 5, b: 5, c: 6, d: 2, e: 4 }),
    minutesMax,
    async ({ minutes }) => ({ hasPassed: true, tookMinutes: slowdown * minutes }),
  );
  expect([commands(ran), commands(left)]).toEqual(expected);
});

test("a step that fails is reported and not repeated, and the next one runs", async () => {
  const run = async ({ command }: Step) => ({ hasPassed: command !== "a", tookMinutes: 1 });
  expect((await rotate(steps({ a: 1, b: 1 }), usualMinutes, run)).ran).toMatchObject([
    { command: "a", hasPassed: false },
    { command: "b", hasPassed: true },
  ]);
});

test("the kinds of steps take turns", () => {
  const groups = [steps({ a: 1, b: 1, c: 1, d: 1 }), steps({ X: 1, Y: 1 })];
  expect(commands(interleave(groups))).toBe("a X b c Y d");
});

test("the commit chooses the first step, however much of its hash is given", () => {
  const order = (commit: string) =>
    commands(inOrderOf(seedOf(commit), steps({ a: 1, b: 1, c: 1 })));
  expect(["0000000", "0000001", "0000002"].map(order)).toEqual(["b c a", "c a b", "a b c"]);
  expect(seedOf("3bedbc9c0a1b")).toBe(seedOf("3bedbc9"));
});

test("every step fits into the rotation's time, so that it runs when it is the first", () => {
  expect(stepsOf(1).filter(({ minutes }) => minutes > usualMinutes)).toEqual([]);
});
