/** An incident on a real engine, as the dashboard and `check queue` report it. */
import { afterEach, describe, expect, test } from "vitest";
import type { Delivery } from "../../src/api/queues.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { startMsOf } from "../../src/engine/queues/queue-activity.ts";
import { thresholdsOf } from "../../src/features/diagnostics/cli/check/check-command.ts";
import { probeQueue, queueMetrics } from "../../src/features/diagnostics/cli/check/probes.ts";
import { judge } from "../../src/features/diagnostics/cli/check/verdict.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { lockdSource } from "../../src/tui/source/lockd-source.ts";
import { healthSummaryOf } from "../../src/tui/view/verdict.ts";
import { pollRequest } from "../../src/tui/view-model/polls.ts";
import { identityOf } from "../conformance/queue-fixture.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";
import { screenReaderLines } from "./support/drawing.ts";
import { DashboardDriver } from "./support/driver.ts";

const { signal } = new AbortController();
const engines: Engine[] = [];
afterEach(() => Promise.all(engines.splice(0).map((engine) => engine.close())));

/** One store. With a server, workers and observers share an engine; without one, they do not. */
class Site {
  readonly clock = new ManualClock();
  readonly #store: ScriptedStore;
  engine: Engine;

  constructor(hasServer: boolean) {
    this.#store = new ScriptedStore({ exclusive: hasServer });
    this.engine = this.#open();
  }

  #open(): Engine {
    // The machine's clock is years from the store's.
    const { engine } = testEngine({
      store: this.#store,
      clock: this.clock,
      random: systemRandom(),
    });
    engines.push(engine);
    return engine;
  }

  observer(): Engine {
    return this.#store.capabilities.exclusive ? this.engine : this.#open();
  }

  async restart(): Promise<void> {
    await this.engine.close();
    this.engine = this.#open();
  }

  async put(queue: string, count = 1, more = {}): Promise<void> {
    for (let at = 0; at < count; at += 1) {
      await this.engine.queues.enqueue({ queue, ...more }, Buffer.from(`{"to":"user${at}"}`));
    }
  }

  async take(queue: string, owner = "w", more = {}): Promise<Delivery> {
    const [delivery] = await this.engine.queues.dequeue({ queue, owner, waitSeconds: -1, ...more });
    return delivery as Delivery;
  }

  /** Keeps extending a delivery of 30 s. */
  async hang(job: Delivery, seconds: number): Promise<void> {
    let at = identityOf(job);
    for (let passed = 0; passed < seconds; passed += 20) {
      await this.clock.advance(20_000);
      at = { ...at, metaEtag: (await this.engine.queues.extend(at)).metaEtag };
    }
  }

  async summary(queue: string, engine = this.observer()) {
    return (await engine.queues.list({ queue })).queues[0];
  }

  async dashboard() {
    const mode = this.#store.capabilities.exclusive ? "server" : "inline";
    const source = lockdSource(this.observer(), { mode, store: "mem://", version: "1" });
    const driver = new DashboardDriver();
    driver.poll(await source.poll(pollRequest(driver.state, 0), signal));
    const { lead, text } = healthSummaryOf(driver.state) ?? {};
    return { driver, source, verdict: `${lead} ${text}` };
  }

  async check(queue: string, critical: string[] = []) {
    const probed = await probeQueue(this.observer(), { queue }, {});
    return judge("queue", probed, thresholdsOf({ warning: [], critical }, queueMetrics));
  }
}

describe.each([
  ["with a server", true],
  ["without a server", false],
])("%s", (_, hasServer) => {
  test("jobs without a worker, an overdue schedule and a hung job are stuck", async () => {
    const site = new Site(hasServer);
    await site.put("mail", 20);
    await site.put("video");
    await site.engine.schedules.add({ name: "nightly", cron: "* * * * *", queue: "reports" });
    const job = await site.take("video", "encoder");
    await site.hang(job, 320);
    const { driver, source, verdict } = await site.dashboard();
    expect(verdict).toBe(
      "Stuck: 20 jobs without a worker, 1 overdue schedule, 1 job that may hang",
    );
    for (const shown of [driver.screen, screenReaderLines(driver.state).join("\n")]) {
      expect(shown).toContain("20 ready, and no worker takes them");
      expect(shown).toContain("lockd work mail -n default -- COMMAND");
      expect(shown).toContain("schedule nightly is overdue");
      expect(shown).toContain("a job at encoder may hang");
    }
    expect(driver.type("7").screen).toMatch(
      /default\/nightly +\* \* \* \* \* +reports +overdue 4m/,
    );
    expect(screenReaderLines(driver.state).join()).toContain("queue reports, overdue since");
    expect(driver.type("3").screen).toMatch(/default\/video .* 1\+? +5m 20s\n/);
    const detail = await source.detail(
      { kind: "queue", namespace: "default", queue: "mail" },
      signal,
    );
    expect(driver.press("enter").answer(detail).screen).toMatch(/next +start a worker: lockd work/);
    expect(driver.press("pageDown").screen).toContain('14 bytes: {"to":"user1"}');
    const plain = await site.check("video");
    expect(plain).toMatchObject({ status: "OK", text: expect.stringContaining("may hang") });
    expect((await site.check("video", ["running=300"])).status).toBe("CRITICAL");
    expect((await site.check("reports", ["stuck=0"])).status).toBe("CRITICAL");
  });

  test("paused, limited, delayed and busy queues are not stuck", async () => {
    const site = new Site(hasServer);
    const { queues, schedules } = site.engine;
    for (const queue of ["paused", "limited", "busy"]) await site.put(queue, 3);
    await site.put("delayed", 1, { delaySeconds: 1_190 });
    // Without a server, these wait for other processes to notice.
    const limiting = queues.configure({ queue: "limited", rate: "1/h" });
    const pausing = queues.configure({ queue: "paused", paused: true });
    await Promise.all([limiting, pausing, site.clock.advance(1_000)]);
    await queues.ack(identityOf(await site.take("limited")));
    await schedules.add({ name: "held", cron: "* * * * *", queue: "paused" });
    await site.take("busy", "w", { visibilityTimeoutSeconds: 1_800 });
    await site.clock.advance(1_200_000);
    const { driver, verdict } = await site.dashboard();
    expect(verdict).toMatch(/^Nothing known is stuck: .*no worker seen yet for 1 queue$/);
    expect(await site.summary("delayed")).toMatchObject({ unservedSeconds: 11 });
    expect(driver.type("7").screen).toMatch(/default\/held .* paused 19m/);
  });

  test("a job's start survives extensions and restarts, and is new for each attempt", async () => {
    const site = new Site(hasServer);
    await site.put("video");
    await site.clock.advance(500_000);
    const job = await site.take("video");
    await site.hang(job, 100);
    await site.restart();
    expect(await site.summary("video")).toMatchObject({ workers: 1, runningSeconds: 100 });
    await site.clock.advance(40_000);
    expect((await site.summary("video"))?.runningSeconds).toBeUndefined();
    await site.take("video");
    await site.clock.advance(7_000);
    const { messages } = await site.observer().observation.messages({ queue: "video" });
    expect(messages).toMatchObject([
      { attempts: 2, startedAtUnix: site.clock.wallMs() / 1000 - 7 },
    ]);
  });
});

test("a server counts a worker for a minute after a poll, a long wait or a long job", async () => {
  const site = new Site(true);
  const workers = async () =>
    (await site.engine.queues.stats({ queue: "jobs", withWorkers: true })).workers;
  await site.put("jobs");
  const job = await site.take("jobs", "slow", { visibilityTimeoutSeconds: 900 });
  const wait = site.take("jobs", "patient", { waitSeconds: 300 }).catch(() => {});
  await site.clock.advance(299_000);
  expect(await workers()).toBe(2);
  await site.clock.advance(1_000);
  await wait;
  await site.take("jobs", "poller").catch(() => {});
  await site.engine.queues.ack(identityOf(job));
  await site.clock.advance(59_000);
  expect(await workers()).toBe(3);
  await site.clock.advance(1_000);
  expect(await workers()).toBe(0);
});

test("a restarted server gives its workers a minute to come back", async () => {
  const site = new Site(true);
  await site.put("mail");
  await site.engine.schedules.add({ name: "nightly", cron: "* * * * *", queue: "mail" });
  await site.clock.advance(3_600_000);
  await site.restart();
  await site.clock.advance(59_000);
  expect((await site.dashboard()).verdict).toMatch(/^Nothing known is stuck/);
  expect((await site.check("mail", ["stuck=0"])).status).toBe("OK");
  expect((await site.check("mail", ["workers=1:"])).status).toBe("UNKNOWN");
  await site.clock.advance(1_000);
  expect((await site.dashboard()).verdict).toMatch(/^Stuck: 2 jobs without a worker, 1 overdue/);
  expect((await site.check("mail", ["workers=1:"])).status).toBe("CRITICAL");
});

test("without a server, a queue that moves has a worker, though none is seen", async () => {
  const site = new Site(false);
  await site.put("mail", 5);
  await site.clock.advance(600_000);
  const observer = site.observer();
  const before = await site.summary("mail", observer);
  expect(before).toMatchObject({ workersAtLeast: true, unservedSeconds: 600 });
  expect(before?.workers).toBeUndefined();
  await site.engine.queues.ack(identityOf(await site.take("mail")));
  expect((await site.summary("mail", observer))?.unservedSeconds).toBeUndefined();
  await site.take("mail");
  expect((await site.check("mail", ["workers=1:"])).status).toBe("OK");
  expect((await site.check("mail", ["workers=2:"])).status).toBe("UNKNOWN");
});

test("a schedule behind busy workers is overdue after a quarter of an hour", async () => {
  const site = new Site(true);
  for (const [name, noOverlap] of [
    ["late", false],
    ["skipping", true],
  ] as const) {
    await site.engine.schedules.add({ name, cron: "* * * * *", queue: name, noOverlap });
  }
  await site.clock.advance(60_000);
  for (const queue of ["late", "skipping"]) {
    await site.take(queue, "w", { visibilityTimeoutSeconds: 1_800 });
  }
  await site.clock.advance(600_000);
  expect((await site.dashboard()).verdict).toMatch(/^Nothing is stuck/);
  await site.clock.advance(600_000);
  const { driver, verdict } = await site.dashboard();
  expect(verdict).toBe("Stuck: 1 overdue schedule");
  expect(driver.screen).toMatch(/schedule late is overdue: its workers are[\s│]+busy/);
});

test("the many queues of one namespace do not hide another's from the overview", async () => {
  const site = new Site(true);
  for (let at = 0; at < 110; at += 1) await site.put(`reply-${at}`, 1, { namespace: "a" });
  await site.put("mails", 1, { namespace: "b" });
  const { queues, moreQueues } = await site.engine.observation.overview({});
  expect([queues.length, moreQueues, queues.at(-1)?.queue]).toEqual([100, true, "mails"]);
});

test("a step of the clock does not count as running time", () => {
  const atMs = 1_700_000_000_000;
  const steps = [{ atMs: atMs + 10_000, byMs: 3_600_000 }];
  const clock = { wallMs: () => atMs + 3_615_000, steps } as never;
  expect(startMsOf(systemRandom().secretXid(atMs), clock)).toBe(atMs + 3_600_000);
});

test("at 80 columns the keys keep HELD", () => {
  expect(new DashboardDriver().poll().type("2").screen).toMatch(/KEY .* HOLDER +TOKEN .* HELD\n/);
});
