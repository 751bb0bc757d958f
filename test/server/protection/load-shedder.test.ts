/** Load shedding around an engine, on a manual clock and a made-up machine. */
import { describe, expect, onTestFinished, test } from "vitest";
import type { Clock } from "../../../src/ports/clock.ts";
import type { MachineSample } from "../../../src/ports/metrics.ts";
import { CallsInFlight } from "../../../src/server/protection/calls-in-flight.ts";
import { LoadShedder } from "../../../src/server/protection/load-shedder.ts";
import { watchedLockd } from "../../../src/server/protection/watched-calls.ts";
import { settled } from "../../support/manual-clock.ts";
import { protectionOf, type SettingFlags } from "../../support/protection-settings.ts";
import { testEngine } from "../../support/test-engine.ts";
import { logLines } from "./log-lines.ts";

const idle: MachineSample = {
  memoryPercent: 10,
  includesReclaimable: true,
  rssBytes: 1e8,
  cpuPercent: 5,
  swapBytes: 0,
  swapPercent: 0,
  windows: [{ minutes: "1", load: 1, baseline: 1, multiplier: 1 }],
};

const overloaded = {
  cpuPercent: 100,
  memoryPercent: 99,
  windows: [{ minutes: "1", load: 40, baseline: 1, multiplier: 40 }],
};

function shedding(flags: SettingFlags, load: Partial<MachineSample> = {}) {
  const { engine, clock } = testEngine({ qrfState: () => shedder.state });
  const { lines, telemetry } = logLines();
  const machine = { ...idle, ...load };
  const inFlight = new CallsInFlight();
  const options = protectionOf(flags).shedding ?? expect.unreachable();
  let afterTimer: (() => void) | undefined;
  const hooked: Clock = {
    wallMs: () => clock.wallMs(),
    monotonicMs: () => clock.monotonicMs(),
    schedule: (delayMs, run) =>
      clock.schedule(delayMs, () => {
        run();
        // As over HTTP, calls are made at the end of the turn.
        if (afterTimer !== undefined) setImmediate(afterTimer);
        afterTimer = undefined;
      }),
  };
  const sampleMachine = () => ({ ...machine });
  const shedder: LoadShedder = new LoadShedder({
    options,
    inFlight,
    sampleMachine,
    clock: hooked,
    telemetry,
  });
  const lockd = watchedLockd(engine, { inFlight, shedder });
  shedder.start();
  onTestFinished(async () => {
    shedder.stop();
    await engine.close();
  });
  /** The next sample is taken while `calls` requests come in, and the turn takes `lagMs`. */
  const sampleBehind = (calls: number, lagMs: number): Promise<void> => {
    afterTimer = () => {
      for (let at = 0; at < calls; at += 1) void lockd.get({ key: "x", public: true });
      clock.work(lagMs);
    };
    return clock.advance(200);
  };
  const take = (key: string) => lockd.acquire({ key, owner: "me" });
  return { lockd, engine, shedder, clock, machine, inFlight, lines, sampleBehind, take };
}

/** Whether a call is over by now, without the clock moving. */
function isOver(call: Promise<unknown>): Promise<boolean> {
  return Promise.race([call.then(() => true), settled().then(() => false)]);
}

describe("limits that the operator chose", () => {
  const oneLock = { "qrf-lock-hard-limit": "1", "qrf-engaged-delay": "1s" };

  test("delay a call once, however short the calls were that exceeded them", async () => {
    const { lockd, clock, inFlight, take } = shedding(oneLock);
    const lease = await take("a");
    await clock.advance(200);
    expect((await lockd.observation.overview({})).qrfState).toBe("engaged");
    const calls = [take("b"), lockd.keepAlive(lease)];
    await clock.advance(999);
    expect([await isOver(Promise.race(calls)), inFlight.now.lock]).toEqual([false, 0]);
    await clock.advance(1);
    expect(await isOver(Promise.all(calls))).toBe(true);
  });

  test("refuse a call whose delay is too long, but never one without a load class", async () => {
    const { lockd, clock, take } = shedding({ ...oneLock, "qrf-max-wait": "10ms" });
    await take("a");
    await clock.advance(200);
    const refusal = { code: "throttled", retryAfterMs: 1_000, qrfState: "engaged" };
    await expect(take("b")).rejects.toMatchObject(refusal);
    await expect(lockd.attachments.list({ key: "a", public: true })).rejects.toMatchObject(refusal);
    expect(await lockd.status({ key: "b" })).toMatchObject({ held: false });
    expect(await lockd.queues.stats({ queue: "q" })).toMatchObject({ queue: "q" });
  });

  test("pace subscriptions, which count as consumers until they are closed", async () => {
    const flags = { "qrf-queue-consumer-hard-limit": "1", "qrf-max-wait": "10ms" };
    const { lockd, clock, shedder } = shedding(flags);
    await lockd.queues.enqueue({ queue: "q" }, Buffer.from("m"));
    const subscribe = () => lockd.queues.subscribe({ queue: "q", owner: "me" });
    const stream = await subscribe();
    await clock.advance(2_000);
    await expect(subscribe()).rejects.toMatchObject({ code: "throttled" });
    await stream.close();
    await clock.advance(2_200);
    expect(shedder.state).toBe("disengaged");
  });

  test("a delayed call is dropped as soon as its caller leaves", async () => {
    const { lockd, clock } = shedding({ "qrf-cpu-hard-limit": "85" }, overloaded);
    await clock.advance(200);
    const timers = clock.scheduled;
    const left = new AbortController();
    const acquire = () => lockd.acquire({ key: "a", owner: "me" }, { waitSignal: left.signal });
    const call = acquire();
    left.abort(new Error("gone"));
    await expect(call).rejects.toThrow("gone");
    await expect(acquire()).rejects.toThrow("gone");
    expect(clock.scheduled).toBe(timers);
    expect(await lockd.status({ key: "a" })).toMatchObject({ fencingToken: 0 });
  });

  test("a drain ends all delays, and there are no new ones", async () => {
    const { lockd, clock, take } = shedding({ "qrf-cpu-hard-limit": "85" }, overloaded);
    const a = await take("a");
    const b = await take("b");
    await clock.advance(200);
    const release = lockd.release(a);
    const acquire = take("c");
    lockd.beginDrain(8_000);
    await expect(acquire).rejects.toMatchObject({ code: "shutdown_draining" });
    expect(await isOver(Promise.all([release, lockd.release(b)]))).toBe(true);
  });

  test("memory counts for less where the system cannot tell its caches apart", async () => {
    const flags = { "qrf-memory-soft-limit-percent": "80" };
    const { shedder, clock, machine } = shedding(flags, { includesReclaimable: false });
    machine.memoryPercent = 94;
    await clock.advance(200);
    expect(shedder.state).toBe("disengaged");
    machine.memoryPercent = 95;
    await clock.advance(200);
    expect(shedder.state).toBe("soft_arm");
  });
});

describe("default limits", () => {
  test("do not count on an overloaded machine while this server keeps up", async () => {
    const { shedder, sampleBehind, take } = shedding({}, overloaded);
    for (const [calls, lagMs] of [
      [0, 0],
      [64, 5_000],
      [1_000, 99],
    ] as const) {
      await sampleBehind(calls, lagMs);
      expect(shedder.sample).toMatchObject({ queued: calls, lagMs });
      expect(shedder.state).toBe("disengaged");
    }
    expect(await isOver(take("a"))).toBe(true);
  });

  test("do not count consumers that idle at an empty queue", async () => {
    const { lockd, shedder, clock } = shedding({});
    const request = { queue: "q", owner: "me", waitSeconds: 0 };
    for (let at = 0; at < 128; at += 1) lockd.queues.dequeue(request).catch(() => {});
    await clock.advance(1_000);
    expect([shedder.sample?.reading.consumer, shedder.state]).toEqual([128, "disengaged"]);
  });

  test("let holders go ahead of new work in a backlog, and nobody waits for a timer", async () => {
    const { lockd, shedder, sampleBehind, take } = shedding({}, overloaded);
    const lease = await take("held");
    await sampleBehind(65, 100);
    expect(shedder.state).toBe("engaged");
    const done: (number | string)[] = [];
    const numbers = Array.from({ length: 200 }, (_, at) => at);
    const calls = numbers.map((at) => take(`k${at}`).then(() => done.push(at)));
    // A renewal that arrives after the first turn of the event loop.
    await new Promise(setImmediate);
    await lockd.keepAlive(lease).then(() => done.push("renewal"));
    await Promise.all(calls);
    expect(done.indexOf("renewal")).toBeLessThanOrEqual(64);
    expect(done.filter((one) => one !== "renewal")).toEqual(numbers);
  });

  test("count in a flood that keeps timers from running", async () => {
    const { lockd, shedder, clock } = shedding({}, overloaded);
    const flood = () => Array.from({ length: 1_024 }, () => lockd.get({ key: "x", public: true }));
    clock.work(699);
    const first = flood();
    expect(shedder.state).toBe("disengaged");
    clock.work(1);
    const second = flood();
    expect(shedder.state).toBe("engaged");
    await Promise.all([...first, ...second]);
  });

  test("keep a fifth of each turn for new work, however busy the holders are", async () => {
    const { lockd, sampleBehind, take } = shedding({}, overloaded);
    const lease = await take("held");
    await sampleBehind(65, 100);
    let done = 0;
    const reads = Array.from({ length: 300 }, async () => {
      await lockd.get({ key: "x", public: true });
      done += 1;
    });
    const renewals = Array.from({ length: 800 }, () => lockd.keepAlive(lease));
    await new Promise(setImmediate);
    expect(done).toBe(200);
    await Promise.all([...reads, ...renewals]);
  });

  test("do not start new work whose caller has gone meanwhile", async () => {
    const { lockd, sampleBehind } = shedding({}, overloaded);
    await sampleBehind(65, 100);
    const left = new AbortController();
    const call = lockd.acquire({ key: "a", owner: "me" }, { signal: left.signal });
    left.abort(new Error("gone"));
    await expect(call).rejects.toThrow("gone");
    expect(await lockd.status({ key: "a" })).toMatchObject({ fencingToken: 0 });
  });

  test("apply delays that the operator chose, to new work and in a backlog only", async () => {
    const flags = { "qrf-engaged-delay": "1s" };
    const { lockd, shedder, clock, sampleBehind, take } = shedding(flags, overloaded);
    const lease = await take("held");
    await sampleBehind(65, 100);
    const delayed = take("a");
    expect([await isOver(delayed), await isOver(lockd.keepAlive(lease))]).toEqual([false, true]);
    await clock.advance(200);
    expect([shedder.state, await isOver(take("b"))]).toEqual(["engaged", true]);
    await clock.advance(800);
    expect(await isOver(delayed)).toBe(true);
  });
});

test("the log has the limits once, each change of state, and a sample now and then", async () => {
  const flags = { "qrf-cpu-soft-limit": "50", "qrf-query-hard-limit": "9" };
  const { shedder, clock, machine, lines } = shedding({ ...flags, "qrf-memory-hard-limit": "1GB" });
  machine.cpuPercent = 60;
  await clock.advance(200);
  machine.rssBytes = 1e9;
  await clock.advance(200);
  Object.assign(machine, idle);
  await clock.advance(15_000);
  const sys = "control.qrf.controller";
  const sample = { level: "trace", sys: "control.lsf.observer", event: "lockd.lsf.sample" };
  expect(lines).toMatchObject([
    {
      level: "info",
      sys,
      event: "lockd.qrf.limits",
      lock_inflight: undefined,
      max_wait: "5000ms",
      query_inflight: "soft 9, hard 9",
      cpu_percent: "soft 50, hard 85 when backed up",
    },
    { ...sample, cpu_percent: 60, includes_reclaimable: true },
    { level: "info", sys, event: "lockd.qrf.soft_arm", reason: "cpu_soft", cpu_percent: 60 },
    { level: "warn", event: "lockd.qrf.engaged", previous_state: "soft_arm", rss_bytes: 1e9 },
    { level: "info", event: "lockd.qrf.recovery", reason: "metrics recovering" },
    { level: "info", event: "lockd.qrf.disengaged", previous_state: "recovery" },
    { ...sample, cpu_percent: 5 },
  ]);
  shedder.stop();
  const last = shedder.sample;
  await clock.advance(1_000);
  expect(shedder.sample).toBe(last);
});
