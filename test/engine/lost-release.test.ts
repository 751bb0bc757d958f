/** A release that comes too late reports that the staged changes are lost. */
import { expect, test } from "vitest";
import { ScriptedStore } from "../support/scripted-store.ts";
import { type TestEngine, testEngine } from "../support/test-engine.ts";

const txnId = "000000000000000000v0";

async function staged({ engine }: TestEngine, key: string, named?: string) {
  const lease = await engine.acquire({ key, owner: "w", txnId: named, ttlSeconds: 20 });
  await engine.update({ ...lease, key }, Buffer.from("1"));
  return lease;
}

const released = { released: true };
const lost = { released: true, lost: true };

test.each([undefined, txnId])("release reports the loss after expiry (txn %s)", async (named) => {
  const tested = testEngine();
  const { engine, clock } = tested;
  const lease = await staged(tested, "a", named);
  await clock.advance(20_000);
  expect(await engine.release(lease)).toEqual(lost);
  // The loss is reported on a retry too, and after another holder has used the key.
  const other = await staged(tested, "a");
  expect(await engine.release(other)).toEqual(released);
  expect(await engine.release(lease)).toEqual(lost);
  expect(await engine.release(other)).toEqual(released);
});

test("release reports the loss after another process has opened the store", async () => {
  const store = new ScriptedStore();
  const first = testEngine({ store });
  const lease = await staged(first, "a");
  await first.clock.advance(20_000);
  await first.engine.acquire({ key: "a", owner: "other" });
  expect(await testEngine({ store }).engine.release(lease)).toEqual(lost);
});

test("release reports the loss after its transaction was rolled back", async () => {
  const tested = testEngine();
  const { engine } = tested;
  const a = await staged(tested, "a", txnId);
  const b = await staged(tested, "b", txnId);
  expect(await engine.release({ ...a, rollback: true })).toEqual(released);
  expect(await engine.release({ ...a, rollback: true })).toEqual(released);
  expect(await engine.release(b)).toEqual(lost);
});

test.for([
  { laterLosses: 0, result: released },
  { laterLosses: 3, result: released },
  { laterLosses: 4, result: lost },
])("only later losses put a release in doubt: $laterLosses", async ({ laterLosses, result }) => {
  const tested = testEngine();
  const { engine } = tested;
  const lose = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left -= 1) {
      await staged(tested, "a");
      await tested.clock.advance(20_000);
    }
  };
  await lose(5);
  const unchanged = await engine.acquire({ key: "a", owner: "w", txnId });
  await engine.release({ ...unchanged, rollback: true });
  await lose(laterLosses);
  expect(await engine.release(unchanged)).toEqual(result);
});

test("no loss is reported after a commit, an own rollback, or with nothing staged", async () => {
  const tested = testEngine();
  const { engine, clock } = tested;
  const committed = await staged(tested, "a");
  const discarded = await staged(tested, "b");
  const untouched = await engine.acquire({ key: "c", owner: "w", ttlSeconds: 20 });
  await engine.release(committed);
  await engine.release({ ...discarded, rollback: true });
  await clock.advance(20_000);
  for (const lease of [committed, discarded, untouched]) {
    expect(await engine.release(lease)).toEqual(released);
  }
});
