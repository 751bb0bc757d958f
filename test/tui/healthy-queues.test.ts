/** Queues whose workers keep up, and which are therefore empty at every poll. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { collectOut } from "../../src/cli/output/output.ts";
import { printOnce } from "../../src/tui/once.ts";
import type { StoreEvent } from "../../src/tui/source/dashboard-source.ts";
import { lockdSource } from "../../src/tui/source/lockd-source.ts";
import { pollRequest } from "../../src/tui/view-model/polls.ts";
import type { DashboardState } from "../../src/tui/view-model/state.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";
import { until } from "../support/until.ts";
import { checkedScreen } from "./support/checked-screen.ts";
import { DashboardDriver } from "./support/driver.ts";
import { liveDashboard } from "./support/live-dashboard.ts";

const payload = Buffer.from("x");

function testSignal(): AbortSignal {
  const stopping = new AbortController();
  onTestFinished(() => stopping.abort());
  return stopping.signal;
}

/** A dashboard that gets the events of its engine, as from a server. */
async function served(settings: Partial<DashboardState> = {}) {
  const { engine, clock } = testEngine();
  onTestFinished(() => engine.close());
  await clock.advance(61_000);
  const dashboard = liveDashboard(engine, true, clock);
  const { driver, source } = dashboard;
  driver.state = { ...driver.state, ...settings };
  const events = (await source.follow(undefined, testSignal())) as AsyncIterable<StoreEvent>;
  const stream = events[Symbol.asyncIterator]();
  await stream.next();
  const doJob = async (queue: string, owner = "anna", namespace = "default") => {
    await engine.queues.enqueue({ namespace, queue }, payload);
    const request = { namespace, queue, owner, waitSeconds: -1 };
    for (const job of await engine.queues.dequeue(request)) await engine.queues.ack(job);
    while ((await stream.next()).value.outcome !== "ack");
  };
  const rowsAfter = async (ms: number) => {
    await clock.advance(ms);
    await dashboard.poll();
    return driver.screen.match(/(?<=[│▸] ?)\w+\/\S+ .*\S(?= │)/g) ?? [];
  };
  return { ...dashboard, engine, clock, doJob, rowsAfter };
}

const namesOf = (rows: readonly string[]) => rows.map((row) => row.split(" ")[0]);

test("a queue keeps its row for ten minutes after its last job", async () => {
  const { doJob, rowsAfter } = await served();
  expect(await rowsAfter(0)).toEqual([]);
  await doJob("hooks");
  expect(namesOf(await rowsAfter(599_000))).toEqual(["default/hooks"]);
  expect(await rowsAfter(1_000)).toEqual([]);
});

test("so does a queue that only a poll has seen", async () => {
  const { engine, rowsAfter } = await served();
  await engine.queues.enqueue({ queue: "mail" }, payload);
  await rowsAfter(0);
  await engine.queues.purgeMessages({ queue: "mail" });
  expect(namesOf(await rowsAfter(2_000))).toEqual(["default/mail"]);
});

test("its workers are counted at once, and then every ten seconds", async () => {
  const { engine, doJob, rowsAfter } = await served();
  const stats = vi.spyOn(engine.queues, "stats");
  for (const owner of ["anna", "bo"]) await doJob("hooks", owner);
  expect(await rowsAfter(0)).toEqual([expect.stringMatching(/ 2$/)]);
  await doJob("hooks", "cy");
  expect(await rowsAfter(9_000)).toEqual([expect.stringMatching(/ 2$/)]);
  expect(await rowsAfter(1_000)).toEqual([expect.stringMatching(/ 3$/)]);
  expect(await rowsAfter(60_000)).toEqual([expect.stringMatching(/ 0$/)]);
  expect(stats).toHaveBeenCalledTimes(3);
  stats.mockRejectedValue(new Error("refused"));
  expect(await rowsAfter(10_000)).toEqual([expect.stringMatching(/ \?$/)]);
});

test("it can be opened and paused", async () => {
  const { engine, doJob, type } = await served();
  await doJob("hooks");
  await type("3");
  expect(await type("\r")).toMatch(/queue default\/hooks.*0 ready.*served by +1 worker/s);
  await type("P", "yes\r");
  expect((await engine.queues.list({})).queues).toMatchObject([{ queue: "hooks", paused: true }]);
});

test("a backlog comes first, and a queue that has been quiet for a minute last", async () => {
  const { engine, doJob, rowsAfter } = await served();
  await doJob("a");
  await engine.queues.enqueue({ queue: "d" }, payload);
  await rowsAfter(59_000);
  await doJob("b");
  await engine.queues.enqueue({ queue: "c" }, payload);
  const letters = (rows: readonly string[]) => rows.map((row) => row[8]).join("");
  expect(letters(await rowsAfter(0))).toBe("dabc");
  await engine.queues.purgeMessages({ queue: "c" });
  expect(letters(await rowsAfter(1_000)).slice(-4)).toBe("dbca");
});

test("only the 200 latest queues are remembered, and a poll counts the workers of ten", async () => {
  const { engine, driver, doJob, poll } = await served();
  for (let at = 0; at < 205; at += 1) await doJob(`reply-${String(at).padStart(3, "0")}`);
  await doJob("reply-005");
  await doJob("reply-205");
  const stats = vi.spyOn(engine.queues, "stats");
  await poll();
  const names = driver.state.servers[0]?.snapshot?.queues.map(({ queue }) => queue) ?? [];
  expect([names.length, ...names.slice(0, 2)]).toEqual([200, "reply-005", "reply-007"]);
  expect(stats).toHaveBeenCalledTimes(10);
});

test("a poll renews only the oldest count of workers", async () => {
  const { engine, doJob, rowsAfter } = await served();
  for (const queue of ["a", "b"]) await doJob(queue);
  await rowsAfter(0);
  const stats = vi.spyOn(engine.queues, "stats");
  for (const _ of ["a", "b", "a"]) await rowsAfter(10_000);
  expect(stats.mock.calls.map(([{ queue }]) => queue)).toEqual(["a", "b", "a"]);
});

test("no queue counts as empty while the queues cannot be read", async () => {
  const { engine, driver, doJob, poll } = await served();
  await doJob("hooks");
  const trouble = [{ part: "queues", code: "store_failed", detail: "no answer" }] as const;
  const overview = await engine.observation.overview({});
  vi.spyOn(engine.observation, "overview").mockResolvedValue({ ...overview, trouble });
  await poll();
  expect(driver.screen).not.toContain("hooks");
});

describe("beside more queues than an overview has", () => {
  async function crowded(settings: Partial<DashboardState> = {}) {
    const dashboard = await served(settings);
    for (let at = 0; at < 120; at += 1) {
      await dashboard.engine.queues.enqueue({ queue: `full-${100 + at}` }, payload);
    }
    return dashboard;
  }

  test("an empty queue is on the page of the list where its name belongs", async () => {
    const { engine, driver, doJob, type } = await crowded();
    const late = [..."abcdefg"].map((letter) => `hooks-${letter}`);
    for (const queue of ["full-150-done", ...late]) await doJob(queue);
    // The overview leaves this one out, but its page has it.
    await doJob("full-210");
    await engine.queues.enqueue({ queue: "full-210" }, payload);
    const empty = () =>
      driver.state.servers[0]?.snapshot?.list?.items.flatMap((row) =>
        row.kind === "queue" && row.item.ready === 0 ? row.item.queue : [],
      );
    await type("r", "3");
    expect(empty()).toEqual(["full-150-done"]);
    await type("G");
    expect(empty()).toEqual(late);
  });

  test("--queue finds such a queue in another namespace than the default", async () => {
    const { engine, rowsAfter } = await served({ queues: ["zz"] });
    for (let at = 0; at < 110; at += 1) {
      await engine.queues.enqueue({ namespace: "big", queue: at ? `q${at}` : "zz" }, payload);
    }
    expect(await rowsAfter(0)).toEqual([expect.stringMatching(/^big\/zz +\S+ +1 /)]);
  });

  test("--queue shows the counts of a queue that the overview leaves out", async () => {
    const { rowsAfter } = await crowded({ queues: ["full-219"] });
    expect(await rowsAfter(0)).toEqual([expect.stringMatching(/^default\/full-219 +\S+ +1 /)]);
  });
});

describe("--queue", () => {
  test.for([
    [[], ["default/hooks"]],
    [
      ["shop", "eu"],
      ["eu/hooks", "shop/hooks"],
    ],
  ] as const)(
    "shows a queue that has never had a message, with -n %j",
    async ([namespaces, names]) => {
      const { rowsAfter } = await served({ queues: ["hooks", "not a name"], namespaces });
      expect(namesOf(await rowsAfter(0))).toEqual(names);
      expect(namesOf(await rowsAfter(600_000))).toEqual(names);
    },
  );

  test("invents no second queue beside the one that another namespace has", async () => {
    const { doJob, rowsAfter } = await served({ queues: ["hooks"] });
    expect(namesOf(await rowsAfter(0))).toEqual(["default/hooks"]);
    await doJob("hooks", "anna", "shop");
    await doJob("other");
    expect(namesOf(await rowsAfter(0))).toEqual(["shop/hooks"]);
  });

  test("prefers the namespace in which that queue has workers, and says that it filters", async () => {
    const { engine, driver, rowsAfter } = await served({ queues: ["hooks"] });
    await engine.acquire({ namespace: "shop", key: "k", owner: "anna" });
    const request = { namespace: "shop", queue: "hooks", owner: "anna", waitSeconds: -1 };
    await engine.queues.dequeue(request).catch(() => {});
    expect(namesOf(await rowsAfter(0))).toEqual(["shop/k", "shop/hooks"]);
    expect(driver.screen).toMatch(/queues hooks {2}WRITE$/);
  });

  test("asks only where the certificate may read, and only every ten seconds", async () => {
    const { engine, clock, driver } = await served({ queues: ["hooks"] });
    const info = { mode: "server", store: "", version: undefined, readable: ["shop"] } as const;
    const source = lockdSource(engine, info, () => clock.wallMs());
    const stats = vi.spyOn(engine.queues, "stats");
    for (const ms of [0, 9_000, 1_000]) {
      await clock.advance(ms);
      const { queues } = await source.poll(pollRequest(driver.state, 0), testSignal());
      expect(queues).toMatchObject([{ namespace: "shop", queue: "hooks" }]);
    }
    expect(stats.mock.calls.map(([{ namespace }]) => namespace)).toEqual(["shop", "shop"]);
  });

  test("adds a row to the text of --once, but none to its JSON", async () => {
    const { source } = await served();
    const options = { writable: false, refreshMs: 2_000, queues: ["hooks"] };
    const once = { sources: [{ label: "one", source }], options, columns: 100, hasUnicode: true };
    const text = await collectOut(() => printOnce({ ...once, output: "text" }));
    expect(checkedScreen(text)).toMatch(/default\/hooks +0 +0 +0 +0/);
    const json = await collectOut(() => printOnce({ ...once, output: "json" }));
    expect(JSON.parse(json).queues).toEqual([]);
  });
});

test.for([80, 120, 160])("at %d columns the first screen has the jobs a second", (columns) => {
  const driver = new DashboardDriver().dispatch({ kind: "resized", columns, rows: 23 });
  const none = { ready: 0, delayed: 0, inFlight: 0, dead: 0, oldestAgeSeconds: undefined };
  const queues = [{ namespace: "default", queue: "hooks", ...none, workers: 4 }];
  const { nowMs } = driver.state;
  driver.dispatch({ kind: "following", server: 0, following: "yes" }).poll({ queues });
  const tally = new Map([["default/hooks", { in: 30, out: 17 }]]);
  driver.dispatch({ kind: "eventsReceived", server: 0, events: [], tally });
  expect(driver.poll({ queues }, nowMs + 2_000).screen).toMatch(
    /JOBS\/S {2}WORKERS [┤┐]\n.*default\/hooks .* 8\.5 +4 │/,
  );
});

describe("on a directory", () => {
  async function directory() {
    const store = new ScriptedStore({ exclusive: false, watch: true });
    const watchers: (() => void)[] = [];
    const watch = (changed: () => void) => {
      watchers.push(changed);
      return { close() {} };
    };
    const { engine, clock } = testEngine({ store: Object.assign(store, { watch }) });
    const { engine: other } = testEngine({ store, clock });
    onTestFinished(() => Promise.all([engine.close(), other.close()]).then(() => {}));
    const info = {
      mode: "inline",
      store: "disk:///x",
      version: undefined,
      isDirectory: true,
    } as const;
    const source = lockdSource(engine, info, () => clock.wallMs());
    const signal = testSignal();
    const driver = new DashboardDriver().dispatch({ kind: "tick", nowMs: clock.wallMs() });
    const poll = async () =>
      driver.poll(await source.poll(pollRequest(driver.state, 0), signal), clock.wallMs()).screen;
    const events = (await source.follow(undefined, signal)) as AsyncIterable<StoreEvent>;
    const stream = events[Symbol.asyncIterator]();
    await stream.next();
    const listings = vi.spyOn(engine.observation, "messages");
    /** The first look is over when the second has begun. */
    const look = async () => {
      const before = listings.mock.calls.length;
      for (const changed of watchers) changed();
      await until(() => listings.mock.calls.length >= before + 2);
    };
    const doJob = async (owner: string) => {
      await clock.advance(500);
      await other.queues.enqueue({ queue: "hooks" }, payload);
      const jobs = await other.queues.dequeue({ queue: "hooks", owner, waitSeconds: -1 });
      await look();
      for (const job of jobs) await other.queues.ack(job);
    };
    return { engine, other, clock, driver, source, poll, doJob, look, watchers, stream };
  }

  test("jobs that come and go between two polls count once, and so do their workers", async () => {
    const { clock, poll, doJob } = await directory();
    await poll();
    for (const owner of ["anna", "bo", "cy", "anna"]) await doJob(owner);
    expect(await poll()).toMatch(/\+ +means at least.*default\/hooks .* 2\.0\+ +3\+ │/s);
    await clock.advance(2_000);
    expect(await poll()).toMatch(/default\/hooks .* 1\.0\+ +3\+ │/);
    await clock.advance(60_000);
    expect(await poll()).toMatch(/default\/hooks .* \? │/);
  });

  test("a job that arrives while the overview is made is no completion", async () => {
    const { engine, other, clock, poll, look } = await directory();
    await other.queues.enqueue({ queue: "hooks" }, payload);
    await poll();
    await clock.advance(2_000);
    const counted = await engine.observation.overview({});
    vi.spyOn(engine.observation, "overview").mockImplementationOnce(async () => {
      await other.queues.enqueue({ queue: "hooks" }, payload);
      await look();
      await clock.advance(50);
      return { ...counted, nowUnixMs: clock.wallMs() };
    });
    expect(await poll()).toMatch(/default\/hooks .* 0\+ /);
  });

  test("a write leads to no look once the events are no longer followed", async () => {
    const { engine, poll, watchers, stream } = await directory();
    await poll();
    await stream.return?.();
    const names = vi.spyOn(engine.observation, "names");
    for (const changed of watchers) changed();
    expect(names).not.toHaveBeenCalled();
  });

  test("the page of the queue has the same workers", async () => {
    const { driver, source, poll, doJob } = await directory();
    await poll();
    for (const owner of ["anna", "bo"]) await doJob(owner);
    await poll();
    const subject = { kind: "queue", namespace: "default", queue: "hooks" } as const;
    driver.type("3\r").answer(await source.detail(subject, testSignal()));
    expect(driver.screen).toMatch(/served by +at least 2 workers/);
  });
});
