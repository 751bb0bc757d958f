/** The maxima that keep tokens and versions from repeating never fall. */
import { expect, test } from "vitest";
import { floorsCodec } from "../../../src/engine/keys/key-floors.ts";
import {
  raiseTokenFloor,
  readRestoreMark,
  tokenJumpMin,
} from "../../../src/engine/records/store-mark.ts";
import { raiseTokensAfterLoss } from "../../../src/features/shared-log/engine/raise-tokens.ts";
import type { Store } from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";
import { lock, removeState, save, sweepAfterRetention, withRetention } from "./retention-steps.ts";

const highToken = 5 * tokenJumpMin;

/** A store with a high token between lower ones, in the order of their names. */
async function withHighToken() {
  const tested = testEngine();
  for (const [namespace, token] of Object.entries({ a: 1, b: highToken, c: 1 })) {
    const bytes = floorsCodec.encode({ token, version: 0 }, "w");
    await tested.store.apply([
      { kind: "put", name: `f/${namespace}`, bytes, when: { kind: "any" } },
    ]);
  }
  return tested;
}

test("a deletion that raises the floor of versions keeps that of tokens", async () => {
  const tested = await withRetention();
  const { engine } = tested;
  await save(engine, "saved");
  for (let turn = 0; turn < 9; turn += 1) await lock(engine, "locked");
  await sweepAfterRetention(tested);
  await removeState(engine, "saved");
  await sweepAfterRetention(tested);
  expect(await lock(engine, "locked")).toBe(10);
});

test("a deletion that raises the floor of tokens keeps that of versions", async () => {
  const tested = await withRetention();
  const { engine } = tested;
  await save(engine, "saved");
  const version = await save(engine, "saved");
  await removeState(engine, "saved");
  await sweepAfterRetention(tested);
  await lock(engine, "locked");
  await sweepAfterRetention(tested);
  expect(await save(engine, "saved")).toBeGreaterThan(version);
});

test("one deletion of several keys takes the highest token, wherever that is", async () => {
  const tested = await withRetention();
  for (const key of "abbbc") await lock(tested.engine, key);
  await sweepAfterRetention(tested);
  expect(await lock(tested.engine, "b")).toBe(4);
});

test("the store's floor rises above itself and above the highest token", async () => {
  const store = new ScriptedStore();
  const floors: unknown[] = [];
  for (const highestToken of [100, 5, 500]) {
    await raiseTokenFloor(store, highestToken, 10);
    floors.push((await readRestoreMark(store))?.tokenFloor);
  }
  expect(floors).toEqual([110, 120, 510]);
});

test("a restore goes above the highest token, wherever the backup has it", async () => {
  const { engine } = await restored(await backupOf((await withHighToken()).engine));
  expect(await lock(engine, "new")).toBeGreaterThan(highToken + tokenJumpMin);
});

test("a restore goes above the floor of an earlier one, although no key has used it", async () => {
  const { engine, store } = testEngine();
  await raiseTokenFloor(store, 0, highToken);
  const second = await restored(await backupOf(engine));
  expect(await lock(second.engine, "new")).toBeGreaterThan(highToken + tokenJumpMin);
});

test("after a loss of writes, the floor is above the highest token, wherever that is", async () => {
  const { store } = await withHighToken();
  const log = { afterLoss: (raise: (ageMs: number) => unknown) => raise(0) };
  await raiseTokensAfterLoss(Object.assign(store, { log }) as unknown as Store);
  expect((await readRestoreMark(store))?.tokenFloor).toBe(highToken + tokenJumpMin);
});

test("the tokens of a key and of a message go on rising above the store's floor", async () => {
  // Only on a shared log does the floor also hold for deliveries.
  const log = { clock: new ManualClock() } as unknown as NonNullable<Store["log"]>;
  const store = Object.assign(new ScriptedStore(), { log });
  await raiseTokenFloor(store, 0, tokenJumpMin);
  const { engine } = testEngine({ store });
  expect([await lock(engine, "k"), await lock(engine, "k")]).toEqual([1, 2].map(aboveJump));
  await engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  const tokens: number[] = [];
  for (let turn = 0; turn < 2; turn += 1) {
    for (const delivery of await engine.queues.dequeue({ queue: "q", owner: "w" })) {
      tokens.push(delivery.fencingToken);
      await engine.queues.nack({ ...identityOf(delivery), delaySeconds: 0 });
    }
  }
  expect(tokens).toEqual([1, 2].map(aboveJump));
});

function aboveJump(count: number): number {
  return tokenJumpMin + count;
}
