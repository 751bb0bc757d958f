/** What the dashboard says of itself, and that every test checks its screens. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { checkedScreen } from "./support/checked-screen.ts";
import { ClusterDriver } from "./support/cluster-driver.ts";
import { screenReaderLines } from "./support/drawing.ts";
import { DashboardDriver } from "./support/driver.ts";

const drivers = {
  "one server": () => new DashboardDriver().poll(),
  "two servers": () => new DashboardDriver({ labels: ["one", "two"] }).poll(),
  islands: () => new ClusterDriver().hearsAll(),
};

test.for(Object.entries(drivers))(
  "p freezes only the screen of %s, and says so",
  ([, driverOf]) => {
    for (const keys of ["p", ":pause\r"]) {
      for (const columns of [40, 80, 160]) {
        const driver = driverOf().dispatch({ kind: "resized", columns, rows: 23 }).type(keys);
        const lines = driver.screen.split("\n");
        expect(lines[1]).toContain("screen frozen");
        expect(lines[1]?.length).toBeLessThanOrEqual(columns);
        expect(lines.at(-2)).toContain("only the screen is frozen");
        expect([lines[1], ...screenReaderLines(driver.state)].join()).not.toMatch(/paused/i);
        expect(screenReaderLines(driver.state)[0]).toContain("The screen is frozen.");
        expect(driver.type("p").screen).not.toContain("frozen");
      }
    }
  },
);

test("on a queue, the frozen screen names the key that pauses the queue", () => {
  const driver = new DashboardDriver({ writable: true }).poll();
  expect(driver.type("2p").screen).not.toContain("P acts on");
  expect(driver.type("3").screen).toContain("p unfreezes it, P acts on the queue");
});

test("the clock moves in steps of two seconds", () => {
  const driver = new DashboardDriver().dispatch({ kind: "resized", columns: 120, rows: 23 }).poll();
  const { nowMs } = driver.state;
  const secondsAfter = (ms: number) =>
    /:(\d\d)\n/.exec(driver.dispatch({ kind: "tick", nowMs: nowMs + ms }).screen)?.[1];
  expect([1_000, 2_000, 3_000].map(secondsAfter)).toEqual(["00", "02", "02"]);
});

test("a poll that finds nothing new changes no line, not even the uptime", () => {
  const idle = { leases: [], queues: [], transactions: [] };
  const driver = new DashboardDriver().poll({ ...idle, uptimeMs: 5_000 });
  const { nowMs } = driver.state;
  const before = driver.dispatch({ kind: "tick", nowMs: nowMs + 2_000 }).screen;
  expect(before).toContain("up 7s");
  expect(driver.poll({ ...idle, uptimeMs: 8_000 }, nowMs + 3_000).screen).toBe(before);
});

test("a cluster without a leader has no term", () => {
  const view = { down: ["us", "ap"], leaderEndpoint: undefined, term: undefined };
  const driver = new ClusterDriver().hearsAll().hears(0, "eu", view);
  expect(driver.screen).toMatch(/\[5\] islands +no majority +1 of 3 voters respond/);
});

test.for([`term ${undefined}`, `${Number.NaN}s`, `${{}}`])("a screen with %s fails", (text) => {
  expect(() => checkedScreen(text)).toThrow("the screen shows");
});

test("no test draws a screen without that check", () => {
  const root = path.join(import.meta.dirname, "..");
  const drawing = globSync("**/*.{ts,tsx}", { cwd: root }).filter((file) =>
    /screen(Reader)?Lines\b[^;]*tui\/view\/screen(-reader)?\.ts";/.test(
      readFileSync(path.join(root, file), "utf8"),
    ),
  );
  expect(drawing).toEqual([path.join("tui", "support", "drawing.ts")]);
});
