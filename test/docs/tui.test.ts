/** The dashboard picture is up to date, and the reference lists every key binding. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { dashboardSvg, dashboardSvgFile } from "../../scripts/dashboard-picture.ts";
import { helpRows } from "../../src/tui/view/panels.ts";
import { initialState } from "../../src/tui/view-model/state.ts";

const page = readFileSync(
  path.join(import.meta.dirname, "../../docs/reference/monitoring.md"),
  "utf8",
);

test("the picture shows the dashboard as it is (npm run docs)", () => {
  expect(readFileSync(dashboardSvgFile, "utf8")).toBe(dashboardSvg());
});

test("every key and command is in its table", () => {
  const size = { columns: 80, rows: 23 };
  const options = { labels: [], writable: true, refreshMs: 2_000, size, nowMs: 0 };
  const section = page.split(/^#+ /m).find((text) => text.startsWith("Keyboard")) ?? "";
  const table = [...section.matchAll(/^\| `(.+)` \| (.+) \|$/gm)].map(([, keys = "", text]) => [
    keys.replaceAll("\\|", "|"),
    text,
  ]);
  const rows = helpRows(initialState({ ...options, controlsIslands: true })).filter(
    ([keys]) => keys !== "",
  );
  expect(table).toEqual(rows);
});
