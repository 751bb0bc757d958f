/** The actions on a queue: key presses, the reducer, its effects and a real engine. */
import { expect, onTestFinished, test, vi } from "vitest";
import { testEngine } from "../support/test-engine.ts";
import { liveDashboard } from "./support/live-dashboard.ts";

const queue = "jobs";

/** The queues screen, with one queue that has these messages. */
async function dashboardWith(payloads: readonly string[], writable = true) {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  const { queues } = engine;
  const ids: string[] = [];
  for (const text of payloads) {
    ids.push((await queues.enqueue({ queue }, Buffer.from(text))).messageId);
  }
  const { driver, notices, type } = liveDashboard(engine, writable);
  const left = async () =>
    (await engine.observation.messages({ queue })).messages.map((one) => one.messageId);
  await type("3");
  return { queues, ids, driver, notices, type, left };
}

test("P pauses and resumes, and the list and the page show the pause and the rate", async () => {
  const { queues, driver, type } = await dashboardWith(["a"]);
  expect(driver.screen).not.toContain("DELIVERY");
  await queues.configure({ queue, rate: "100/m" });
  expect(await type("P")).toContain("Pause default/jobs?");
  expect(await type("yes\r")).toMatch(/default\/jobs +paused, 100\/m +⣀ +1 .*P resume/s);
  expect(await type("\r")).toMatch(/delivery +paused, 100\/m/);
  expect(await type("P")).toContain("Resume default/jobs?");
  expect(await type("yes\r")).toMatch(/delivery +100\/m/);
});

test("a pause shows in a window of any width, and no line is too long", async () => {
  const { driver, type } = await dashboardWith(["a"]);
  await type("P", "yes\r", "r");
  for (let columns = 40; columns <= 110; columns += 1) {
    const lines = driver.dispatch({ kind: "resized", columns, rows: 23 }).screen.split("\n");
    expect(lines[4]).toMatch(/jobs +paused/);
    expect(Math.max(...lines.map((one) => one.length))).toBeLessThanOrEqual(columns);
  }
});

test("c cancels the selected message, in the list or on its page", async () => {
  const { ids, type, left } = await dashboardWith(["a", "b", "c"]);
  expect(await type("c")).toContain("select a message");
  expect(await type("\r", "j", "c")).toContain(`Cancel message ${ids[1]} of default/jobs?`);
  expect(await type("yes\r")).toContain("cancelled a message of default/jobs that was ready");
  expect(await type("\r", "c", "yes\r")).toContain("It has left the queue");
  expect(await left()).toEqual([ids[0]]);
});

test("a message that has left since the question is reported, and no other is taken", async () => {
  const { queues, ids, type, left } = await dashboardWith(["a", "b"]);
  await type("\r", "c");
  await queues.cancel({ queue, messageId: ids[0] });
  expect(await type("yes\r")).toContain("message_not_found");
  expect(await left()).toEqual([ids[1]]);
});

test("C asks, shows its progress, and leaves what is in flight", async () => {
  const { queues, ids, notices, type, left } = await dashboardWith(Array(1_003).fill("a"));
  await queues.dequeue({ queue, owner: "w" });
  expect(await type("r", "C")).toContain("That is 1,002 now");
  expect(await type("no\r")).toContain("nothing was changed");
  await type("C", "yes\r");
  expect(notices).toEqual([
    "deleted 999 messages of default/jobs so far",
    "deleted 1002 messages of default/jobs so far",
    "deleted 1002 messages of default/jobs; left 1 in flight",
  ]);
  expect(await left()).toEqual([ids[0]]);
  expect(await type("C")).toContain("no message waits in default/jobs");
});

test("C reports a message that cannot be read", async () => {
  const { queues, type } = await dashboardWith(["a"]);
  const damaged = [{ messageId: "m7", detail: "checksum" }];
  const page = { purged: 0, inFlight: 0, damaged, cursor: undefined };
  vi.spyOn(queues, "purgeMessages").mockResolvedValue(page);
  expect(await type("C", "yes\r")).toContain("store_corrupt: 1 message of jobs cannot be read");
});

test.for(["P", "c", "C"])("%s needs --write", async (key) => {
  const { driver, type } = await dashboardWith(["a"], false);
  expect(await type("\r", key)).toContain("read-only: start with --write to");
  expect(driver.state.overlay?.kind).toBe("detail");
});

test("escape sequences in a payload stay text", async () => {
  const { type } = await dashboardWith(["before\u001b[2J\u009b31m\u0007after"]);
  const screen = await type("\r", "\r");
  expect(screen).toMatch(/before.*after/);
  expect(screen.replaceAll("\n", "")).not.toMatch(/\p{Cc}/u);
});

test("a queue's page shows an id whole or not at all, and Y copies it", async () => {
  const { ids, driver, type } = await dashboardWith(["a"]);
  const [id = ""] = ids;
  expect(await type("\r")).not.toContain(id.slice(-8));
  expect(driver.type("Y").asked()).toEqual([{ kind: "copy", text: id }]);
  expect(driver.dispatch({ kind: "resized", columns: 110, rows: 23 }).screen).toContain(id);
});

test.for([60, 0])(
  "the page of a finished job, with outcomes kept for %d s",
  async (keepSeconds) => {
    const { queues, ids, type } = await dashboardWith(["a"]);
    await queues.configure({ queue, keepSeconds });
    await type("\r", "\r");
    const deliveries = await queues.dequeue({ queue, owner: "anna" });
    for (const message of deliveries) await queues.ack({ ...message, result: { sent: 3 } });
    const page = await type("");
    expect(page).toContain(ids[0]);
    expect(page).toMatch(
      keepSeconds ? /outcome +done.*"sent": 3/s : /has left.*set jobs .*--keep/s,
    );
  },
);
