/** How the processes of a shared log wake each other, in virtual time, at 2 ms a request. */
import { describe, expect, test } from "vitest";
import type { Delivery, EnqueueRequest } from "../../../../../src/api/queues.ts";
import type { Engine } from "../../../../../src/engine/engine.ts";
import { SimChannels } from "../../../../sim/log/sim-channels.ts";
import { TimedLog } from "./timed-log.ts";

const queue = "payroll";
const lease = { owner: "worker", ttlSeconds: 600 };
const txnId = "d0000000000000000000";

function notifyingLog() {
  const log = new TimedLog(2);
  const channels = new SimChannels(log.scheduler, () => 1);
  log.channels = channels;
  const start = async (): Promise<Engine> => log.engine(await log.command());
  const sleep = (ms: number): Promise<void> => log.scheduler.sleep(ms);
  return { log, channels, start, sleep };
}

function enqueue(engine: Engine, options: EnqueueRequest = {}) {
  return engine.queues.enqueue({ queue, ...options }, Buffer.from("job"));
}

async function dequeue(engine: Engine): Promise<Delivery> {
  const request = { queue, owner: "worker", waitSeconds: 600, visibilityTimeoutSeconds: 600 };
  return (await engine.queues.dequeue(request))[0] as Delivery;
}

async function running(engine: Engine, options?: EnqueueRequest): Promise<Delivery> {
  await enqueue(engine, options);
  return await dequeue(engine);
}

/** Prepares a change by `writer`, and what another process waits for. */
type Case = (writer: Engine) => Promise<{
  change(): Promise<unknown>;
  wait?(waiter: Engine): Promise<unknown>;
}>;

async function firstChange(engine: Engine, filter: object): Promise<void> {
  for await (const { kind } of await engine.observation.changes(filter)) {
    if (kind !== "ready") return;
  }
}

const cases: Readonly<Record<string, Case>> = {
  "an enqueue": async (writer) => ({ change: () => enqueue(writer) }),
  "a batch": async (writer) => ({
    change: () => writer.queues.enqueueMany({ queue, messages: [{ payload: Buffer.from("1") }] }),
  }),
  "a short delay": async (writer) => ({
    change: () =>
      writer.queues.enqueueMany({ queue, messages: [{ payload: Buffer.from("1"), delayMs: 30 }] }),
  }),
  "a nack": async (writer) => {
    const job = await running(writer);
    return { change: () => writer.queues.nack({ ...job, delaySeconds: 0 }) };
  },
  "a delivery that is given back": async (writer) => {
    const job = await running(writer);
    return { change: () => writer.queues.giveBack(job) };
  },
  "a commit": async (writer) => {
    await enqueue(writer, { txnId });
    return { change: () => writer.transactions.decide({ txnId, state: "commit" }) };
  },
  "a freed group": async (writer) => {
    const job = await running(writer, { group: "g" });
    await enqueue(writer, { group: "g" });
    return { change: () => writer.queues.ack(job) };
  },
  "the successor of a unique job": async (writer) => {
    const job = await running(writer, { unique: "u" });
    await enqueue(writer, { unique: "u", replace: true });
    return { change: () => writer.queues.ack(job) };
  },
  "a redriven dead letter": async (writer) => {
    await writer.queues.nack(await running(writer, { maxAttempts: 1 }));
    return { change: () => writer.queues.redrive({ queue, all: true }) };
  },
  "a resumed queue": async (writer) => {
    await writer.queues.configure({ queue, paused: true });
    await enqueue(writer);
    return { change: () => writer.queues.configure({ queue, paused: false }) };
  },
  "a finished job": async (writer) => {
    await writer.queues.configure({ queue, keepSeconds: 600 });
    const job = await running(writer);
    return {
      change: () => writer.queues.ack(job),
      wait: (waiter) => waiter.queues.outcome({ queue, messageId: job.messageId, waitSeconds: 30 }),
    };
  },
  "a job that has become a dead letter": async (writer) => {
    const job = await running(writer, { maxAttempts: 1 });
    return {
      change: () => writer.queues.nack(job),
      wait: (waiter) => waiter.queues.outcome({ queue, messageId: job.messageId, waitSeconds: 30 }),
    };
  },
  "a released key": async (writer) => {
    const held = await writer.acquire({ key: "a", ...lease });
    return {
      change: () => writer.release(held),
      wait: (waiter) => waiter.acquire({ key: "a", ...lease }),
    };
  },
  "a released slot": async (writer) => {
    await writer.acquire({ key: "s/1", ...lease });
    const held = await writer.acquire({ key: "s/2", ...lease });
    return {
      change: () => writer.release(held),
      wait: (waiter) => waiter.awaitSlot({ key: "s", slots: 2, ...lease }),
    };
  },
  "the state of a watched key": async (writer) => {
    const held = await writer.acquire({ key: "a", ...lease });
    await writer.update(held, Buffer.from("1"));
    return { change: () => writer.release(held), wait: (one) => firstChange(one, { key: "a" }) };
  },
  "a release under a watched prefix": async (writer) => {
    const held = await writer.acquire({ key: "a/b", ...lease });
    return { change: () => writer.release(held), wait: (one) => firstChange(one, { prefix: "a" }) };
  },
};

/** The time from the change to the end of the wait. */
function reactionMs(prepare: Case, waitedMs: number, isLost = false): Promise<number> {
  const { log, channels, start, sleep } = notifyingLog();
  if (isLost) channels.delay = () => undefined;
  return log.run(async () => {
    const { change, wait = dequeue } = await prepare(await start());
    const endedMs = wait(await start()).then(() => log.scheduler.now);
    await sleep(waitedMs);
    const changedMs = log.scheduler.now;
    await change();
    return (await endedMs) - changedMs;
  });
}

describe.for(Object.entries(cases))("%s", ([, prepare]) => {
  test("wakes a waiter in another process, wherever that is between two polls", async () => {
    for (const waitedMs of [7_100, 7_250, 7_400]) {
      const ms = await reactionMs(prepare, waitedMs);
      expect(ms).toBeGreaterThan(0);
      expect(ms).toBeLessThan(80);
    }
  });

  test("is found by a poll when notifications fail", async () => {
    expect(await reactionMs(prepare, 7_100, true)).toBeLessThan(4_000);
  });
});

test.for(["ack", "cancel"] as const)("%s without an outcome is found by a poll", async (end) => {
  const prepare: Case = async (writer) => {
    const job = await running(writer);
    const request = { queue, messageId: job.messageId, waitSeconds: 30 };
    return {
      change: () => writer.queues[end](job),
      wait: (waiter) =>
        expect(waiter.queues.outcome(request)).rejects.toMatchObject({ code: "outcome_not_found" }),
    };
  };
  const times = [await reactionMs(prepare, 7_100), await reactionMs(prepare, 7_350)];
  // A notification for each ack would wake every process that listens.
  expect(Math.max(...times)).toBeGreaterThan(200);
  expect(Math.max(...times)).toBeLessThan(550);
});

test("a job is not missed, at whichever moment of the consumer's start it arrives", async () => {
  for (const isListening of [false, true]) {
    for (let offsetMs = 0; offsetMs < 12; offsetMs += 0.5) {
      const { log, start, sleep } = notifyingLog();
      const ms = await log.run(async () => {
        const writer = await start();
        const waiter = await start();
        if (isListening) void waiter.queues.dequeue({ queue: "b", owner: "w", waitSeconds: 60 });
        await sleep(2_000);
        await waiter.describe({ key: "a" }).catch(() => {});
        const fromMs = log.scheduler.now;
        await Promise.all([enqueue(writer), sleep(offsetMs).then(() => dequeue(waiter))]);
        return log.scheduler.now - fromMs;
      });
      expect(ms).toBeLessThan(80);
    }
  }
});

test("a listener that reconnects looks for what it has missed", async () => {
  const { log, channels, start, sleep } = notifyingLog();
  await log.run(async () => {
    const writer = await start();
    const waiter = await start();
    const waiting = dequeue(waiter);
    await sleep(100);
    for (const connection of channels.connections) connection.drop();
    await enqueue(writer);
    await waiting;
  });
  expect(log.scheduler.now).toBeLessThan(1_000);
});

test("a process listens only while somebody waits, and a little longer", async () => {
  const { log, channels, start, sleep } = notifyingLog();
  await log.run(async () => {
    const engine = await start();
    await engine.queues.ack(await running(engine));
    await engine.release(await engine.acquire({ key: "a", ...lease }));
    await sleep(100);
    expect(channels.connections.size).toBe(0);
    await engine.acquire({ key: "a", ...lease });
    await Promise.allSettled([
      engine.queues.dequeue({ queue, owner: "w", waitSeconds: 1 }),
      engine.acquire({ key: "a", ...lease, blockSeconds: 1 }),
    ]);
    expect(channels.connections.size).toBe(1);
    await sleep(11_000);
    expect(channels.connections.size).toBe(0);
  });
});

test("an owner neither listens nor notifies", async () => {
  const { log, channels, sleep } = notifyingLog();
  await log.run(async () => {
    const engine = log.engine(await log.owner());
    await Promise.all([dequeue(engine), sleep(100).then(() => enqueue(engine))]);
    await sleep(100);
  });
  expect([channels.sent, channels.connections.size]).toEqual([[], 0]);
});

test("a command's lock cycle sends one notification, without names, before it ends", async () => {
  const { log, channels, start, sleep } = notifyingLog();
  await log.run(async () => {
    const engine = await start();
    const held = await engine.acquire({ key: "payroll/1", ...lease });
    await engine.update(held, Buffer.from("1"));
    await sleep(1_000);
    await engine.release(held);
    await engine.close();
  });
  expect(channels.sent).toEqual([
    {
      channel: expect.stringMatching(/^[\da-f]{16}$/),
      payload: expect.stringMatching(/^[\da-f ]+$/),
    },
  ]);
});

test("a stuck notification delays no write, and closing by a moment", async () => {
  const { log, channels, start } = notifyingLog();
  channels.delay = () => 60_000;
  await log.run(async () => {
    const engine = await start();
    for (let job = 0; job < 5; job += 1) await enqueue(engine);
    expect(log.scheduler.now).toBeLessThan(100);
    await engine.close();
  });
  expect([channels.sent.length, log.scheduler.now < 400]).toEqual([1, true]);
});

test("while nobody listens, a busy process asks five times a second", async () => {
  const { log, channels, start } = notifyingLog();
  await log.run(async () => {
    const engine = await start();
    while (log.scheduler.now < 2_000) await engine.release(await engine.acquire(lease));
  });
  expect(channels.sent.length).toBeLessThanOrEqual(11);
});

test("a process does not wake itself, and a flood costs few reads", async () => {
  const { log, channels, sleep } = notifyingLog();
  const notifications = (await log.run(() => log.command())).log.notifications;
  let wakes = 0;
  notifications?.subscribe("a", () => wakes++, 200);
  await log.run(() => sleep(100));
  wakes = 0;
  notifications?.notify("a");
  await log.run(() => sleep(1_000));
  expect([channels.sent.length, wakes]).toEqual([1, 0]);
  const { get } = await log.measure(async () => {
    for (let ms = 0; ms < 2_000; ms += 1) {
      channels.broadcast(channels.sent[0]?.channel ?? "", "somebody *");
      await sleep(1);
    }
  });
  expect(wakes).toBeGreaterThan(0);
  expect(get).toBeLessThan(40);
});

test("ten idle workers do not all try each job", async () => {
  const { log, start, sleep } = notifyingLog();
  const work = async (engine: Engine): Promise<void> => {
    for (;;) await engine.queues.ack(await dequeue(engine));
  };
  const writer = await log.run(start);
  for (let worker = 0; worker < 10; worker += 1) void work(await log.run(start));
  const produce = async (): Promise<void> => {
    for (let job = 0; job < 20; job += 1) await enqueue(writer).then(() => sleep(300));
  };
  await log.run(produce);
  // An enqueue, a delivery and an ack are three frames; each attempt beyond is a lost race.
  expect((await log.measure(produce)).frames / 20).toBeLessThan(7);
});

test("fifty waiters of one key do not all try it at each release", async () => {
  const { log, start, sleep } = notifyingLog();
  const engines: Engine[] = [];
  while (engines.length < 50) engines.push(await log.run(start));
  const hold = async (engine: Engine): Promise<void> => {
    const held = await engine.acquire({ key: "a", ...lease });
    await sleep(50);
    await engine.release(held);
  };
  const { frames } = await log.measure(() => Promise.all(engines.map(hold)));
  // A grant and a release are two frames; each attempt beyond is a lost race.
  expect(frames / 50).toBeLessThan(5);
});
