/** A store whose clock has kept a lead: what it shows, and what a restore makes of it. */
import { expect, test } from "vitest";
import { pagesOf } from "../../../src/api/call.ts";
import type { EnqueueRequest } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { backupOf, type Restored, restored } from "../../features/backup/engine/restored-store.ts";
import { VirtualMachine } from "../../support/virtual-machine.ts";

const minute = 60_000;
const leadMs = 120 * minute;
const queue = { queue: "jobs" };

function send(engine: Engine, options: Partial<EnqueueRequest> = {}) {
  return engine.queues.enqueue({ ...queue, ...options }, Buffer.from("m"));
}

/** The ids of the messages that are ready, which are acked. */
async function drain({ queues }: Engine): Promise<string[]> {
  const ids: string[] = [];
  for (;;) {
    const [one] = await queues.dequeue({ ...queue, owner: "c", waitSeconds: -1 }).catch(() => []);
    if (one === undefined) return ids;
    await queues.ack(one);
    ids.push(one.messageId);
  }
}

/**
 * Lets one process see a wrong wall clock, and starts the next one. `before` must leave a message,
 * or the clock steps back.
 */
async function withLead(before: (engine: Engine) => Promise<unknown>): Promise<Engine> {
  const machine = new VirtualMachine();
  await before(await machine.start());
  machine.setWall(leadMs);
  await machine.start();
  machine.setWall(0);
  return machine.start();
}

/** A moment later: at the same time, the tests' randomness would repeat an id. */
const cured = async (engine: Engine): Promise<Restored> => restored(await backupOf(engine), 1);

test("the list of schedules tells the store's time", async () => {
  const engine = await withLead(send);
  expect((await engine.schedules.list({})).nowUnixMs).toBe(new VirtualMachine().trueMs + leadMs);
});

test("peek shows a delivery from before the step as still in flight", async () => {
  const engine = await withLead(async (early) => {
    await send(early);
    await early.queues.dequeue({ ...queue, owner: "c", visibilityTimeoutSeconds: 60 });
  });
  const [listed] = (await engine.observation.messages(queue)).messages;
  const notVisibleUntilUnix = (new VirtualMachine().trueMs + leadMs + minute) / 1000;
  expect(listed).toMatchObject({ state: "in_flight", owner: "c", notVisibleUntilUnix });
  const shown = await engine.observation.messages({ ...queue, messageId: listed?.messageId });
  expect(shown.messages).toMatchObject([listed]);
});

test("a restore keeps the TTLs and dedupe windows from before the step", async () => {
  const once = { dedupeKey: "once", dedupeWindowSeconds: 600, ttlSeconds: 600 };
  const { engine, clock } = await cured(await withLead((early) => send(early, once)));
  await clock.advance(9 * minute);
  expect(await drain(engine)).toHaveLength(1);
  expect(await send(engine, once)).toMatchObject({ duplicate: true });
  await clock.advance(2 * minute);
  expect((await send(engine, once)).duplicate).toBeFalsy();
});

test("a restore keeps the time that delays had left, and the order of a group", async () => {
  const ahead = await withLead((early) => send(early, { delaySeconds: 150 * 60 }));
  const since = await send(ahead, { delaySeconds: 10 * 60 });
  const first = await send(ahead, { group: "g" });
  const { engine, clock } = await cured(ahead);
  const second = await send(engine, { group: "g" });
  await clock.advance(9 * minute);
  expect(await drain(engine)).toEqual([first.messageId, second.messageId]);
  await clock.advance(minute);
  expect(await drain(engine)).toEqual([since.messageId]);
  await clock.advance(19 * minute);
  expect(await drain(engine)).toEqual([]);
  await clock.advance(minute);
  expect(await drain(engine)).toHaveLength(1);
});

test("a restored schedule waits for its occurrence, unless it is removed and added", async () => {
  const ahead = await withLead((early) => send(early, { queue: "other" }));
  const poll = { name: "poll", cron: "* * * * *", ...queue };
  const { nextAtUnix } = await ahead.schedules.add(poll);
  const { engine, clock } = await cured(ahead);
  expect(await engine.schedules.add(poll)).toMatchObject({ nextAtUnix });
  await engine.schedules.remove(poll);
  await engine.schedules.add(poll);
  await clock.advance(minute);
  expect(await drain(engine)).toHaveLength(1);
});

test("a purge takes the restored messages, and none that is sent while it runs", async () => {
  const ahead = await withLead(send);
  for (let count = 0; count < 1_100; count += 1) await send(ahead);
  const { engine, clock } = await cured(ahead);
  await clock.advance(1);
  const read = (cursor?: string) => engine.queues.purgeMessages({ ...queue, cursor });
  const later: string[] = [];
  for await (const _page of pagesOf(read)) later.push((await send(engine)).messageId);
  expect(await drain(engine)).toEqual(later);
});
