import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { commandFor } from "../../src/cli/help-page.ts";

const manifest = readFileSync(new URL("../../oclif.manifest.json", import.meta.url), "utf8");
const commands: Record<string, { summary?: string }> = JSON.parse(manifest).commands;
const known = Object.keys(commands).map((id) => id.replaceAll(":", " "));

test("no slip of one letter leads to a command that deletes", () => {
  const deleting = Object.entries(commands)
    .filter(([, { summary }]) => /delet|remov|discard|for good$|^End a sch/i.test(summary ?? ""))
    .map(([id]) => id.replaceAll(":", " "))
    .filter((command) => command !== "tc recover" && command !== "queue dlq ls");
  expect(deleting).toEqual(expect.arrayContaining(["schedule rm", "queue purge", "remove"]));
  const slips = known.flatMap((name) => [`${name}x`, `${name.slice(0, -1)}x`]);
  const suggested = slips.map((slip) => commandFor(slip.split(" "), known) ?? "");
  expect(suggested).toContain("queue pause");
  expect(suggested.filter((command) => deleting.includes(command))).toEqual([]);
});

test.each([
  ["queue requeue", "queue dlq redrive"],
  ["schedule trigger", "schedule run"],
  ["tc connect", "connect"],
  ["del k", "remove"],
  ["logs", "watch --all"],
  ["locks", "top --once"],
  ["leases", "top --once"],
  ["jobs", "queue ls"],
  ["dlq", "queue dlq ls"],
  ["dlq redrive", "queue dlq redrive"],
  ["incr k", "mutate /count++"],
  ["txn start", "txn begin"],
  ["txn abort", "txn rollback"],
  ["schedule rn", undefined],
])("%s leads to %s", (typed, meant) => {
  expect(commandFor(typed.split(" "), known)).toBe(meant);
});
