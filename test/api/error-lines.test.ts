/** How a stored error reads: on one line, in full, and as the place where it was thrown. */
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { errorLines, errorPlace } from "../../src/api/error-lines.ts";
import { JsonText } from "../../src/api/json-text.ts";
import { causeText, reasonText } from "../../src/api/last-error.ts";

const stackOf = (...frames: string[]): string =>
  ["TypeError: fetch failed", ...frames.map((frame) => `    at ${frame}`)].join("\n");

test.each([
  [{ message: "fetch failed", causes: ["expired"] }, "fetch failed: expired"],
  [{ message: "", causes: ["refused ::1", "refused\n::2"] }, "refused ::1; refused ::2"],
  [{ message: "no mail: refused", causes: ["refused", "port 25"] }, "no mail: refused: port 25"],
  [{ message: "no", causes: "not a list" }, "no"],
  [{ detail: "exit status 3", stderr: "start\nno disk\n" }, "exit status 3: no disk"],
])("one line names the causes of %j once", (previous, text) => {
  expect(causeText(previous)).toBe(text);
  expect(causeText({ reason: "max_attempts_exceeded", previous })).toBe(text);
  expect(reasonText({ reason: "permanent_failure", previous })).toBe(`permanent_failure: ${text}`);
});

test("the lines of a dead letter's error have every field", () => {
  const previous = { message: "no", causes: ["a", "b"], stack: stackOf("x"), stderr: "c\r\nd\n" };
  expect(errorLines({ reason: "permanent_failure", previous })).toEqual([
    "reason: permanent_failure",
    "previous:",
    "  message: no",
    "  causes:",
    "    a",
    "    b",
    "  stack:",
    "    TypeError: fetch failed",
    "        at x",
    "  stderr:",
    "    c",
    "    d",
  ]);
});

test("any value of a nack has lines", () => {
  expect(errorLines(undefined)).toEqual([]);
  expect(errorLines("a\nb")).toEqual(["a", "b"]);
  expect(errorLines({ a: null, b: [], c: 1 })).toEqual(["a: null", "b: []", "c: 1"]);
  expect(errorLines(new JsonText(`${"[".repeat(8_000)}${"]".repeat(8_000)}`))).toHaveLength(1);
});

const inLockd = fileURLToPath(new URL("../../src/client/client.ts", import.meta.url));

test.each([
  [["send (/srv/hooks.js:12:3)", "/srv/main.js:1:1"], "/srv/hooks.js:12"],
  [["node:internal/deps/undici:1:2", "async file:///srv/my%20app/a.js:3:4"], "/srv/my app/a.js:3"],
  [["q (/srv/node_modules/pg/a.js:1:2)", "async f (/srv/a (old)/b.js:3:4)"], "/srv/a (old)/b.js:3"],
  [["Array.map (<anonymous>)", "f (file:///C:/srv/a.js:3:4)"], "C:/srv/a.js:3"],
  [["/srv/node_modules/lockd/a.js:1:2", "/node_modules/pg/a.js:5:6"], "/node_modules/pg/a.js:5"],
  [[`run (${inLockd}:1:2)`, "tick (node:internal/process/task_queues:95:5)"], undefined],
])("the frames %j were thrown at %s", (frames, place) => {
  const previous = { message: "fetch failed", stack: stackOf(...frames) };
  expect(errorPlace(previous)?.place).toBe(place);
  expect(errorPlace({ reason: "permanent_failure", previous })?.place).toBe(place);
});

test("an error without a stack was thrown nowhere", () => {
  for (const error of [undefined, "no", { stack: 1 }])
    expect(errorPlace(error)?.place).toBeUndefined();
});
