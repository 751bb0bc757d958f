/** The library beside a sweep that deletes the records of keys. */
import { expect, test } from "vitest";
import type { ReplaceRequest } from "../../src/api/keys.ts";
import { clientOver } from "../../src/client/client.ts";
import {
  removeState,
  save,
  sweepAfterRetention,
  withRetention,
} from "../engine/keys/retention-steps.ts";
import { ProbedLockd } from "../support/probed-lockd.ts";
import { advancing, lostResponse } from "./leases/session-fixture.ts";

async function setUp(exclusive: boolean) {
  const tested = await withRetention(exclusive);
  const lockd = new ProbedLockd(tested.engine);
  const client = clientOver(() => lockd, { clock: tested.clock });
  await save(tested.engine, "k");
  const count = () => client.modify<number>("k", (n = 0) => n + 1);
  return { ...tested, lockd, client, count };
}

test("the retention is set in milliseconds, and a program may send it back", async () => {
  const { client } = await setUp(true);
  const { config } = await client.getNamespaceConfig();
  expect(config.retentionMs).toBe(60_000);
  const changed = await client.updateNamespaceConfig({ ...config, fallbackEngine: "scan" });
  expect(changed.config).toEqual({ ...config, fallbackEngine: "scan" });
  const set = async (retentionMs: number | "none") =>
    (await client.updateNamespaceConfig({ retentionMs })).config.retentionMs;
  expect([await set(1_500), await set("none")]).toEqual([2_000, undefined]);
  for (const bad of [-1, Number.NaN, "30d"]) {
    await expect(set(bad as number)).rejects.toThrow("retentionMs");
  }
});

test("modify starts a deleted key above its old versions, whatever it remembers", async () => {
  const tested = await setUp(true);
  expect(await tested.count()).toBe(2);
  await removeState(tested.engine, "k");
  await sweepAfterRetention(tested);
  expect([await tested.count(), await tested.count()]).toEqual([1, 2]);
  expect((await tested.engine.status({ key: "k" })).version).toBe(5);
});

test("modify does not run again if a deletion hides the commit of a lost response", async () => {
  const tested = await setUp(false);
  tested.lockd.next("replace", async ({ request }) => {
    // The process that has committed would remember it.
    await tested.other.replace(request as unknown as ReplaceRequest);
    await removeState(tested.other, "k");
    await sweepAfterRetention(tested);
    throw lostResponse();
  });
  await expect(tested.count()).rejects.toMatchObject({ outcomeUnknown: true });
  expect(await tested.client.getBytes("k")).toBeNull();
});

test("a removal is not called lost if its key is deleted before the release repeats", async () => {
  const tested = await setUp(true);
  const session = await tested.client.acquire("k");
  await session.remove();
  tested.lockd.next("release", async (_, through) => {
    await through();
    await sweepAfterRetention(tested);
    throw lostResponse();
  });
  await advancing(tested.clock, session.release());
  expect(tested.lockd.verbs).toContain("release release");
});
