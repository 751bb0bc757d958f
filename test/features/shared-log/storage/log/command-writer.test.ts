/** What a command tells callers whose calls overlap. */
import { expect, test } from "vitest";
import { StoreFailure, type WriteBatch } from "../../../../../src/ports/store.ts";
import { TimedLog } from "./timed-log.ts";

const create: WriteBatch = [
  { kind: "put", name: "a", bytes: Buffer.of(1), when: { kind: "absent" } },
];

test("a batch is not refused on a poll that began before it", async () => {
  const log = new TimedLog();
  await log.run(async () => {
    const one = await log.command(0, false);
    const other = await log.command();
    await one.apply(create);
    const asked = Promise.withResolvers<void>();
    const answer = Promise.withResolvers<void>();
    const get = log.blobs.get.bind(log.blobs);
    log.blobs.get = async (name, range) => {
      log.blobs.get = get;
      const got = await get(name, range);
      asked.resolve();
      await answer.promise;
      return got;
    };
    const reading = one.get("a");
    await asked.promise;
    await other.apply([{ kind: "delete", name: "a", when: { kind: "any" } }]);
    const creating = one.apply(create);
    answer.resolve();
    await reading;
    expect(await creating).toMatchObject({ kind: "applied" });
  });
});

test("a read that waits behind a frame of unknown outcome gets a store failure", async () => {
  const log = new TimedLog();
  await log.run(async () => {
    const store = await log.command();
    const sent = Promise.withResolvers<void>();
    log.blobs.create = async () => {
      sent.resolve();
      return { made: false, why: "no answer" };
    };
    const creating = store.apply(create);
    await sent.promise;
    await expect(store.log.catchUp()).rejects.toBeInstanceOf(StoreFailure);
    expect(await creating).toMatchObject({ kind: "unknown" });
  });
});

test("a call that has deferred its poll is not refused by an old replica", async () => {
  const log = new TimedLog(1);
  await log.run(async () => {
    const one = await log.command();
    await one.apply(create);
    const other = await log.command();
    await other.apply([{ kind: "delete", name: "a", when: { kind: "any" } }]);
    expect(one.log.deferCatchUp()).toBe(true);
    expect(await one.apply(create)).toMatchObject({ kind: "applied" });
  });
});

test("no call defers its poll while another one reads", async () => {
  const log = new TimedLog();
  await log.run(async () => {
    const store = await log.command();
    expect(store.log.deferCatchUp()).toBe(true);
    const reading = store.get("a");
    expect(store.log.deferCatchUp()).toBe(false);
    await log.scheduler.sleep(5);
    expect(store.log.deferCatchUp()).toBe(false);
    await reading;
    expect(store.log.deferCatchUp()).toBe(false);
    await log.scheduler.sleep(101);
    expect(store.log.deferCatchUp()).toBe(true);
  });
});

test("a frame in flight does not stand in for the poll of a later call", async () => {
  const log = new TimedLog(1);
  await log.run(async () => {
    const slow = await log.at(60).command();
    const fast = await log.command();
    const creating = slow.apply(create);
    while ((await fast.get("a")) === undefined) await fast.log.catchUp();
    await fast.apply([{ kind: "delete", name: "a", when: { kind: "any" } }]);
    expect(slow.log.deferCatchUp()).toBe(true);
    await creating;
    expect(await slow.get("a")).toBeUndefined();
  });
});
