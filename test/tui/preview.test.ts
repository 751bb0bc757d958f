/** The page of the selected row, below the list of a high window. */
import { expect, test } from "vitest";
import { DashboardDriver, leases } from "./support/driver.ts";
import { sampleKeyDetail } from "./support/sample-data.ts";

function keysScreen(rows = 49): DashboardDriver {
  const driver = new DashboardDriver();
  driver.state = { ...driver.state, hasPreviews: true, size: { columns: 160, rows } };
  return driver.type("2").poll({ leases: leases(60) });
}

/** Ends the waits that the reducer has asked for, which must be all that it has asked for. */
function rest(driver: DashboardDriver): DashboardDriver {
  for (const effect of driver.asked()) {
    if (effect.kind !== "rest") throw new Error(`${effect.kind} before the selection has rested`);
    driver.dispatch({ kind: "rested", subject: effect.subject });
  }
  return driver;
}

test("only the row on which the selection rests is fetched, and again after each poll", () => {
  const driver = rest(keysScreen().press("down", "down", "down").poll().press("up"));
  expect(driver.effects).toMatchObject([{ kind: "detail", subject: { key: "order-000002" } }]);
  expect(driver.answer(sampleKeyDetail("first")).screen).toMatch(/▸default.*─ key .*"first"/s);
  expect(driver.poll().poll().effects).toHaveLength(1);
  expect(driver.answer(sampleKeyDetail("second")).screen).toContain('"second"');
});

test("a late response is not shown for another row", () => {
  const driver = rest(keysScreen()).press("down").answer(sampleKeyDetail("late"));
  expect(driver.screen).toMatch(/─ key default\/order-000001 ─+\n +loading/);
});

test("a long page is cut, and never covers the selected row", () => {
  const driver = rest(keysScreen().press("end")).answer(sampleKeyDetail("", Array(99).fill("x")));
  expect(driver.screen).toMatch(/▸default\/order-000059.*\n─ key /);
  expect(driver.screen).toMatch(/x\n +Enter shows the rest\n\n \? help/);
});

test("nothing is fetched in a low window, or below another page", () => {
  expect(keysScreen(34).press("down").asked()).toEqual([]);
  expect(rest(keysScreen().type("?")).poll().asked()).toEqual([]);
});

test("the first screen has no preview, and fetches no page", () => {
  const driver = keysScreen();
  driver.asked();
  driver
    .type("1")
    .poll({ leases: leases(2), queues: [], transactions: [] })
    .press("down");
  expect([driver.screen.includes("─ key "), driver.asked()]).toEqual([false, []]);
});
