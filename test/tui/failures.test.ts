/** From the first screen to the cause of failing jobs, and their retry, on a real engine. */
import { expect, onTestFinished, test, vi } from "vitest";
import { consumerStartTitle } from "../../src/api/error-lines.ts";
import { failure } from "../../src/api/errors.ts";
import type { Delivery } from "../../src/api/queues.ts";
import { groupFailures, hasCause } from "../../src/tui/source/failures.ts";
import { identityOf } from "../conformance/queue-fixture.ts";
import { testEngine } from "../support/test-engine.ts";
import { screenReaderLines } from "./support/drawing.ts";
import { DashboardDriver } from "./support/driver.ts";
import { liveDashboard } from "./support/live-dashboard.ts";
import { sampleLetter, sampleNowMs } from "./support/sample-data.ts";

const queue = "hooks";
const folder = "/srv/applications/the-shop/releases/current/packages/notifications/src";
const counts = { keysHeld: 0, keysMatching: 0, staged: 0, liveLeases: 0, waiters: 0 };
const calm = { leases: [], queues: [], transactions: [], counts };

const refused = (at: number) => ({
  message: `order ${at}: fetch failed`,
  causes: ["connection refused"],
  stack: `Error: fetch failed\n    at send (${folder}/send-hook.ts:12:9)`,
});

function site(writable = true) {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  const { queues } = engine;
  const put = (text: string, more = {}) => queues.enqueue({ queue, ...more }, Buffer.from(text));
  const take = async () => (await queues.dequeue({ queue, owner: "w" }))[0] as Delivery;
  /** Jobs that have failed once: they wait for ten minutes or, with one attempt, are dead. */
  const fail = async (count: number, errorOf: (at: number) => unknown, maxAttempts = 5) => {
    const ids: string[] = [];
    for (let at = 0; at < count; at += 1) {
      ids.push((await put(`{"order":"o${at}x"}`, { maxAttempts })).messageId);
      const delaySeconds = maxAttempts === 1 ? 0 : 600;
      await queues.nack({ ...identityOf(await take()), delaySeconds, lastError: errorOf(at) });
    }
    return ids;
  };
  const summary = async () => (await queues.list({ queue })).queues[0];
  return { engine, clock, queues, put, take, fail, summary, ...liveDashboard(engine, writable) };
}

test("the start of a worker is not called the place of its error", async () => {
  const { fail, type } = site();
  const stack = `TypeError: fetch failed\n${consumerStartTitle}\n    at /srv/src/main.ts:3:1`;
  await fail(1, () => ({ message: "fetch failed", stack }));
  await type("");
  expect(await type("\r")).toContain("fetch failed, in the worker at src/main.ts:3");
  expect(await type("\r", "\r")).toMatch(/in worker +\/srv\/src\/main.ts:3\n/);
});

test("Enter leads to file and line, and T retries only the failures", async () => {
  const { put, fail, type, driver, summary } = site();
  await fail(250, refused);
  await fail(150, () => ({ message: "card declined" }));
  await put("planned", { delaySeconds: 600 });
  expect(await type("")).toMatch(/Failing: 400 failed jobs retrying.*order 0: fetch failed/s);
  expect(screenReaderLines(driver.state).join()).toContain("400 retrying, such as: order 0");
  expect(await type("3")).toMatch(/DELAY +RETRY .*hooks +⣿ +0 +401 +400 /s);
  const page = await type("1", "\r");
  expect(page).toContain("401 delayed (400 retrying)");
  expect(page).toContain("failures by error, in 401 messages");
  expect(page).toMatch(
    /250 retrying +order #: fetch failed: connection refused, at\s+src\/send-hook.ts:12/,
  );
  expect(page).toMatch(/150 retrying +card declined\n/);
  expect(await type("j\r")).toMatch(/failures in default\/hooks.*150 fit; looked at 400 of 401/s);
  const message = await type("q", "k\r", "\r");
  expect(message).toMatch(/thrown at .*send-hook\.ts:12\n.*connection refused/s);
  expect(await type("G")).toContain("send-hook.ts:12:9)");
  expect(await type("T")).toMatch(/Retry now all messages.*list leaves\s+out.*That is 400 now/s);
  expect(await type("yes\r")).toContain("made 400 messages of default/hooks due now");
  expect(await summary()).toMatchObject({ ready: 400, delayed: 1, retrying: 0 });
});

test("a list tells a retry from a planned delay, and t makes either due", async () => {
  const { put, fail, type, summary, driver } = site();
  await put("planned", { delaySeconds: 600 });
  await fail(1, () => undefined);
  driver.dispatch({ kind: "resized", columns: 80, rows: 32 });
  const page = await type("3", "\r");
  expect(page).toMatch(/delayed until .*planned.*retrying at .* after "no error was given"/s);
  expect(await type("t")).toContain("select a delayed message");
  expect(await type("jt")).toContain("Retry message");
  expect(await type("yes\r")).toContain("due now, was delayed");
  expect(await summary()).toMatchObject({ ready: 1, retrying: 1 });
});

test.for(["server_too_old", "namespace_forbidden"] as const)("a retry reports %s", async (code) => {
  const { queues, fail, type } = site();
  await fail(1, refused);
  vi.spyOn(queues, "retry").mockRejectedValue(failure(code, "the reason"));
  expect(await type("", "T", "yes\r")).toContain(`${code}: the reason`);
});

test.for(["t", "T"])("%s needs --write, as the screens say", async (key) => {
  const { fail, type } = site(false);
  await fail(1, refused);
  expect(await type("")).toContain("with --write, T retries them now");
  expect(await type("\r", key)).toContain("read-only: start with --write to retry");
});

test("failures behind a backlog are found, and not looked for at every poll", async () => {
  const { engine, put, fail, type } = site();
  await Promise.all(Array.from({ length: 2_000 }, () => put("later", { delaySeconds: 600 })));
  await fail(3, refused);
  expect(await type("", "\r")).toMatch(/in 2,003 messages\n.*3 retrying +order #/);
  await fail(1, () => "another");
  const reads = vi.spyOn(engine.observation, "messages");
  expect(await type("", "")).not.toContain("another");
  // Each poll reads the new messages, an error for the first screen, and the page's own list.
  expect(reads).toHaveBeenCalledTimes(6);
  expect(await type("", "")).toContain("another");
  await fail(1, () => "a third");
  expect(await type("r")).toContain("a third");
});

test("errors are grouped without their ids, but a few recurring numbers stay apart", () => {
  const causes = (texts: readonly string[]) =>
    groupFailures(texts.map((text, at) => sampleLetter(queue, at, text))).map(
      ({ dead, cause }) => `${dead} ${cause}`,
    );
  const ids = ["0193a5c2-beef-7abc-face-0123456789ab", "17", "bo@example.org", "cus_9xK"];
  expect(causes(ids.map((id) => `no user ${id}.`))).toEqual(["4 no user #."]);
  const calls = ids.map((id) => `job ${id}: no route to 10.0.0.7:443`);
  const common = "job #: no route to 10.0.0.7:443";
  expect(causes(calls)).toEqual([`4 ${common}`]);
  const others = ["job 5: no route to 10.0.0.8:443", "job 5: no route", "job x: no route to y:443"];
  const fitting = [...calls, ...others].filter((text) =>
    hasCause(sampleLetter(queue, 1, text), common),
  );
  expect(fitting).toEqual(calls);
  const statuses = [404, 502, 502, 404, 502].map((status) => `HTTP ${status}`);
  expect(causes(statuses)).toEqual(["3 HTTP 502", "2 HTTP 404"]);
});

test("commands with one exit status are told apart by their stderr", async () => {
  const { fail, type } = site();
  const stderr = (at: number) => `starting\n${at === 0 ? "disk full" : "no such user"}\n`;
  await fail(3, (at) => ({ detail: "exit status 1", stderr: stderr(at) }), 1);
  expect(await type("3", "\r")).toMatch(
    /2 dead +exit status 1: no such user\n.*1 dead .*disk full/,
  );
});

test("progress shows in the list and on the page, and follows the job", async () => {
  const { queues, put, take, type } = site();
  await put("video");
  let job = identityOf(await take());
  const report = async (progress: unknown) => {
    job = { ...job, metaEtag: (await queues.extend({ ...job, progress })).metaEtag };
  };
  await report({ step: 1 });
  expect(await type("3", "\r")).toMatch(/progress\s+{"step":1}/);
  await report({ step: 2 });
  expect(await type("")).toMatch(/progress\s+{"step":2}/);
  await type("\r");
  await report("almost\u009b2J");
  expect(await type("")).toMatch(/progress +"almost�2J"/);
});

test("file and line stay on one line at any width, and stderr stays text", async () => {
  const { fail, type, driver } = site();
  await fail(1, (at) => ({ ...refused(at), stderr: "one\n\u001b[2Jtwo" }), 1);
  await type("", "\r");
  for (let columns = 40; columns <= 120; columns += 1) {
    const { screen } = driver.dispatch({ kind: "resized", columns, rows: 60 });
    expect(screen).toContain("send-hook.ts:12:9)");
    expect(screen).toMatch(/stderr:\n +one\n +�\[2Jtwo/);
  }
});

test("a job that fails and is tried again at once is mentioned for a minute", () => {
  const nack = { kind: "queue_settled", outcome: "nack", namespace: "default", queue };
  const events = [{ ...nack, id: "1", atUnixMs: sampleNowMs }];
  const driver = new DashboardDriver().poll(calm);
  driver.dispatch({ kind: "eventsReceived", server: 0, events, tally: new Map() });
  expect(driver.screen).toContain("a job of default/hooks has failed");
  driver.dispatch({ kind: "tick", nowMs: sampleNowMs + 61_000 });
  expect(driver.screen).toContain("Nothing is stuck");
});

test("arrows and End reach every message and dead letter", async () => {
  const { put, fail, type, driver } = site();
  await fail(120, refused, 1);
  for (let at = 0; at < 250; at += 1) await put(`job-${at}`);
  expect(await type("3", "\r")).toContain("dead letters: 1 to 100 of 120");
  expect(await type("G")).toMatch(/370 of 370\n.*▸[^\n]*job-249/s);
  expect(await type("k".repeat(50))).toMatch(/▸.*job-199/);
  expect(await type("j")).toMatch(/messages: 201 to 250 of 250.*▸[^\n]*job-200/s);
  expect(await type("g")).toContain("failures by error");
  expect(driver.state.overlay?.back).toBeUndefined();
});

test.for([
  ["messages", 5],
  ["dead letters", 1],
] as const)("/ finds %s beyond the first page", async ([list, maxAttempts]) => {
  const { fail, type } = site();
  const ids = await fail(230, (at) => (at === 222 ? "Card declined" : refused(at)), maxAttempts);
  await type("3", "\r");
  for (const text of ["card", ids[222], "o222x"]) {
    const screen = await type(`/${text}\r`);
    expect(screen).toContain(`${list}: 1 fit; looked at 230 of 230`);
    expect(screen).toContain("Card declined");
    expect(screen).not.toContain("fetch failed");
    expect(await type("\u001b")).toContain("fetch failed");
  }
});

test("a search says how far it has looked, and End stops at what it finds", async () => {
  const { queues, put, type } = site();
  await put("x", { maxAttempts: 1 });
  const letters = Array.from({ length: 2_500 }, (_, at) =>
    sampleLetter(queue, at, at === 1_500 ? "needle" : "hay"),
  );
  const reads = vi.spyOn(queues, "deadLetters").mockImplementation(async ({ cursor = "0" }) => {
    const end = Number(cursor) + 100;
    const page = letters.slice(end - 100, end);
    return { letters: page, damaged: [], cursor: end < letters.length ? String(end) : undefined };
  });
  vi.spyOn(queues, "deadLetter").mockRejectedValue(failure("message_not_found", "gone"));
  const [summary] = (await queues.list({ queue })).queues;
  const listed = summary ? [{ ...summary, dead: 2_500 }] : [];
  vi.spyOn(queues, "list").mockResolvedValue({ queues: listed, cursor: undefined });
  await type("3", "\r");
  reads.mockClear();
  expect(await type("/needle\r")).toMatch(/0 fit; looked at 1,000 of 2,500.*End looks on/s);
  // One search for the first letter, and one for the rest of the burst.
  expect(reads.mock.calls.filter(([{ limit }]) => limit === 100).length).toBeLessThanOrEqual(20);
  expect(await type("G")).toMatch(/1 fit; looked at 2,000 of 2,500\n▸.*needle/);
});

test.for(["D", "X", "C", "T"])("under a filter, %s says that it takes more", async (key) => {
  const { fail, type } = site();
  await fail(2, refused, 1);
  await fail(2, refused);
  const warning = /includes\s+those\s+that\s+the\s+list\s+leaves\s+out/;
  expect(await type("3", "\r", key)).not.toMatch(warning);
  expect(await type("no\r", "/o1x\r", key)).toMatch(warning);
});

test("the queries of many jobs form one group for each cause", async () => {
  const { fail, type } = site();
  const names = ["Ada", "Grace Hopper", "Edsger", "Barbara", "Donald E"];
  const failed = (at: number, cause: string) => ({
    message: `Failed query: insert into "bills" values ($1)\nparams: ${names[at % 5]}`,
    causes: [cause],
  });
  const wrongType = (at: number) => `invalid input syntax for type integer: "${names[at]}"`;
  await fail(8, (at) => failed(at, at < 5 ? wrongType(at) : "deadlock detected"), 1);
  expect(await type("3", "\r")).toMatch(
    /5 dead +Failed query: invalid input syntax for type integer: #\n.*3 dead .*: deadlock/,
  );
});
