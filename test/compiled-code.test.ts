import { mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { evictLeastRecentlyUsed } from "./support/compiled-code.ts";

test("a full cache loses its least recently used files, unless they are kept or unfinished", () => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-code-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const recent = Array.from({ length: 55 }, (_, index) => `recent-${index}`);
  const oldestFirst = ["serve", "unfinished.4711", "old", "less-old", ...recent];
  for (const [usedSeconds, name] of oldestFirst.entries()) {
    writeFileSync(path.join(directory, name), "");
    utimesSync(path.join(directory, name), usedSeconds, 0);
  }
  evictLeastRecentlyUsed(directory, new Set(["serve"]));
  const left = readdirSync(directory);
  expect(oldestFirst.filter((name) => !left.includes(name))).toEqual(["old", "less-old"]);
});
