/** `/` on every screen and page, and the lists that are longer than an overview. */
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../src/api/errors.ts";
import { testEngine } from "../support/test-engine.ts";
import { DashboardDriver } from "./support/driver.ts";
import { liveDashboard } from "./support/live-dashboard.ts";
import { sampleKeyDetail, sampleSnapshot } from "./support/sample-data.ts";

function site() {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  return { engine, ...liveDashboard(engine) };
}

const places = [..."1234567", "?", "s", "2\r", "3\r", "4\r", ":key a\r"];

test.for(places)("after %j, nothing that is typed or pasted after / is a command", (keys) => {
  const text = "qcard DXRPCT 3";
  const ways = [
    (driver: DashboardDriver) => driver.type(`/${text}`),
    (driver: DashboardDriver) => driver.type("/").dispatch({ kind: "pasted", text: `a\n${text}` }),
    (driver: DashboardDriver) => driver.type("/").type(`a\r${text}`),
    (driver: DashboardDriver) => driver.type(`/a${"\b".repeat(20)}`).type("quit\r"),
  ];
  for (const way of ways) {
    const driver = new DashboardDriver({ writable: true }).poll().type(keys);
    const { screen, overlay } = driver.state;
    way(driver);
    expect([driver.state.screen, driver.state.overlay?.kind]).toEqual([screen, overlay?.kind]);
    expect(driver.state.notice).toBeUndefined();
    expect(driver.asked()).not.toContainEqual({ kind: "quit" });
  }
});

test("/ keeps the fitting lines of any page, and Esc clears the filter before it goes back", () => {
  const driver = new DashboardDriver().poll().type("2\r").answer(sampleKeyDetail("hello"));
  expect(driver.type("/HELLO\r").screen).toContain("hello");
  expect(driver.screen).not.toContain("held by");
  expect(driver.type("/x\r").screen).toContain("nothing fits the filter");
  expect(driver.press("escape").screen).toContain("held by");
  expect(driver.type("?/redraw\r").screen).not.toContain("browse");
});

test("/ filters the servers of the cluster screen, and Enter opens the one that is left", () => {
  const driver = new DashboardDriver({ labels: ["east", "west"] }).poll().type("5/wes\r");
  expect(driver.screen.split("\n").slice(3, 6).join()).not.toContain("east");
  expect(driver.press("enter").state.focus).toBe(1);
});

test("queues and schedules beyond the overview's are paged and found", async () => {
  const { engine, type } = site();
  for (let at = 0; at < 230; at += 1) {
    const name = `n${String(at).padStart(3, "0")}`;
    const namespace = at < 120 ? "a" : "b";
    await engine.schedules.add({ namespace, name, queue: name, cron: "0 0 1 1 *" });
  }
  await type("");
  for (const screen of ["3", "7"]) {
    expect(await type(screen)).toContain("1 of 100+");
    expect(await type("j".repeat(100))).toMatch(/▸a\/n100 .*101 of \d+\+/s);
    expect(await type("k")).toMatch(/▸a\/n099 /);
    expect(await type("G")).toMatch(/▸b\/n229 .*230 of 230/s);
    expect(await type("/n22\r")).toMatch(/▸b\/n220 .*1 of 10 /s);
    expect(await type("/z\r")).toContain("that fits the filter");
  }
});

test("a filter of transactions says how far it has looked, and a failure is shown", async () => {
  const { engine, type } = site();
  const [txn] = sampleSnapshot().transactions;
  const list = vi.spyOn(engine.transactions, "list").mockImplementation(async ({ cursor }) => {
    const from = Number(cursor ?? 0);
    const ids = Array.from({ length: 100 }, (_, at) => `txn-${from + at}-`);
    const transactions = ids.flatMap((txnId) => (txn ? { ...txn, txnId, inDoubt: false } : []));
    return { transactions, damaged: [], cursor: String(from + 100) };
  });
  expect(await type("", "4", "/txn-2500-\r")).toContain("looked at 1,000; End looks on");
  expect(await type("G")).toMatch(/▸txn-2500-.*looked at 3,000/s);
  const overview = await engine.observation.overview({});
  vi.spyOn(engine.observation, "overview").mockResolvedValue(overview);
  list.mockRejectedValue(failure("namespace_forbidden", "not for this certificate"));
  expect(await type("\u001b")).toContain("not listed: more transactions");
  list.mockRejectedValue(failure("store_unavailable", "the store is busy"));
  expect(await type("")).toContain("the store is busy");
});
