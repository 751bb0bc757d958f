/** What the sweep deletes after a namespace's retention, and that no token or version repeats. */
import { describe, expect, test } from "vitest";
import { floorsCodec } from "../../../src/engine/keys/key-floors.ts";
import { readRestoreMark, tokenJumpMin } from "../../../src/engine/records/store-mark.ts";
import { raiseTokensAfterLoss } from "../../../src/features/shared-log/engine/raise-tokens.ts";
import { batchStepsMax, lockOutName, type Store } from "../../../src/ports/store.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { NaiveIndex } from "../../support/naive-index.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";
import {
  lock,
  removeState,
  retentionMs,
  save,
  storedKeys,
  sweep,
  sweepAfterRetention,
  take,
  withRetention,
} from "./retention-steps.ts";

const txnId = "000000000000000000v0";
const any = { kind: "any" } as const;

describe("the sweep", () => {
  test("deletes an empty key only after the retention, counted from its last lease", async () => {
    const { engine, clock, store } = await withRetention();
    await lock(engine, "released");
    await take(engine, "expired", { ttlSeconds: 10 });
    await clock.advance(retentionMs);
    await sweep(engine);
    expect(storedKeys(store)).toHaveLength(2);
    await clock.advance(1_000);
    await sweep(engine);
    expect(storedKeys(store)).toEqual(["k/default/expired"]);
    await sweepAfterRetention({ engine, clock });
    expect(storedKeys(store)).toEqual([]);
  });

  test("deletes nothing in other namespaces, nor after the retention is turned off", async () => {
    const tested = await withRetention();
    const { engine, store } = tested;
    await lock(engine, "k", { namespace: "other" });
    await lock(engine, "gone");
    await sweepAfterRetention(tested);
    await engine.queries.setNamespaceConfig({ retentionSeconds: 0 });
    expect(await lock(engine, "gone")).toBe(2);
    await sweepAfterRetention(tested);
    expect(storedKeys(store)).toEqual(["k/default/gone", "k/other/k"]);
  });

  test("keeps a state, an attachment, a running lease and a prepared transaction", async () => {
    const tested = await withRetention();
    const { engine, clock, store } = tested;
    await save(engine, "state");
    const attaching = await take(engine, "attachment");
    await engine.attachments.attach({ ...attaching, name: "bill" }, Buffer.of(1));
    await engine.release(attaching);
    await take(engine, "held", { ttlSeconds: 600 });
    await engine.update(await take(engine, "prepared", { txnId }), Buffer.from("7"));
    const decision = { txnId, decider: "postgres:1:shop" };
    await engine.transactions.decide({ ...decision, state: "pending" });
    await clock.advance(retentionMs);
    await sweepAfterRetention(tested);
    expect(storedKeys(store)).toHaveLength(4);
    await engine.transactions.decide({ ...decision, state: "commit" });
    expect(await engine.status({ key: "prepared" })).toMatchObject({ version: 1, held: false });
  });

  test("keeps for a day what tells a late holder that its changes were lost", async () => {
    const tested = await withRetention();
    const { engine, clock, store } = tested;
    const lease = await take(engine, "k");
    await engine.update(lease, Buffer.from("1"));
    for (const _pass of [1, 2]) await sweepAfterRetention(tested);
    expect(await engine.release(lease)).toEqual({ released: true, lost: true });
    await clock.advance(86_400_000);
    await sweep(engine);
    expect(storedKeys(store)).toEqual([]);
  });

  test("spares a key that another process takes just before the deletion", async () => {
    const tested = await withRetention(false);
    const { engine, other, store } = tested;
    for (const key of ["idle", "taken"]) await lock(engine, key);
    store.scripts.push({ kind: "after", rival: () => take(other, "taken") });
    await sweepAfterRetention(tested);
    expect(storedKeys(store)).toEqual(["k/default/taken"]);
  });

  test("deletes many keys with few writes", async () => {
    const tested = await withRetention();
    const { engine, store } = tested;
    for (let at = 0; at < 2 * batchStepsMax; at += 1) await lock(engine, `order-${at}`);
    const { applies } = store;
    await sweepAfterRetention(tested);
    expect([storedKeys(store), store.applies - applies]).toEqual([[], 4]);
  });

  test("lets the index see a removal before the record goes", async () => {
    const store = new ScriptedStore();
    const index = new NaiveIndex(store);
    const tested = testEngine({ store, index: () => index });
    await tested.engine.queries.setNamespaceConfig({ retentionSeconds: 1 });
    await save(tested.engine, "k");
    await index.flush("default");
    await removeState(tested.engine, "k");
    const seen: string[] = [];
    index.onFlush = async () => void seen.push(...storedKeys(store));
    await sweepAfterRetention(tested);
    expect([seen, storedKeys(store)]).toEqual([["k/default/k"], []]);
  });

  test("damaged floors stop new keys and deletions in their namespace alone", async () => {
    const tested = await withRetention();
    const { engine, store } = tested;
    await engine.queries.setNamespaceConfig({ namespace: "other", retentionSeconds: 1 });
    for (const namespace of ["default", "other"]) await lock(engine, "k", { namespace });
    await store.apply([{ kind: "put", name: "f/default", bytes: Buffer.from("x"), when: any }]);
    await sweepAfterRetention(tested);
    expect(storedKeys(store)).toEqual(["k/default/k"]);
    await expect(take(engine, "new")).rejects.toThrow("f/default");
  });
});

describe.each([true, false])("a deleted key, on a store that is exclusive: %s", (exclusive) => {
  /** The key `k` has had the tokens 1 to 3 and the versions 1 and 2. */
  async function withDeletedKey() {
    const tested = await withRetention(exclusive);
    await save(tested.engine, "k");
    await removeState(tested.engine, "k");
    await lock(tested.engine, "k");
    await sweepAfterRetention({ ...tested, engine: tested.other });
    expect(storedKeys(tested.store)).toEqual([]);
    return tested;
  }

  test("is new again, and its first commit is above its old versions after a restart", async () => {
    const { engine, store, clock } = await withDeletedKey();
    const lease = await take(engine, "k", { ifNotExists: true });
    expect(lease).toMatchObject({ fencingToken: 4, version: 0 });
    const restarted = testEngine({ store, clock }).engine;
    const update = (ifVersion: number) =>
      restarted.update({ ...lease, ifVersion }, Buffer.from("1"));
    await expect(update(2)).rejects.toMatchObject({ code: "version_conflict" });
    expect(await update(0)).toMatchObject({ newVersion: 3 });
  });

  test("a first commit of an attachment, or after a hand-over, is above them too", async () => {
    const { engine } = await withDeletedKey();
    const first = await take(engine, "k");
    const waiting = take(engine, "k", { blockSeconds: 0 });
    await expect.poll(async () => (await engine.status({ key: "k" })).waiters).not.toBe(0);
    await engine.release(first);
    const lease = await waiting;
    await engine.attachments.attach({ ...lease, name: "bill" }, Buffer.of(1));
    await engine.release(lease);
    expect(await engine.status({ key: "k" })).toMatchObject({ fencingToken: 5, version: 3 });
  });

  test("a replace leaves the first commit to a lease", async () => {
    const { engine, store } = await withDeletedKey();
    const request = { key: "k", id: "0123456789abcdef", ifVersion: 0, state: "1" };
    expect(await engine.replace(request)).toMatchObject({ outcome: "needs_lease" });
    expect(storedKeys(store)).toEqual([]);
  });

  test("the state of a message starts at 1, as in any namespace", async () => {
    const { engine } = await withDeletedKey();
    await lock(engine, "k");
    await engine.queues.enqueue({ queue: "q" }, Buffer.of(1));
    const [delivery] = await engine.queues.dequeue({ queue: "q", owner: "w", withState: true });
    expect(delivery?.state?.fencingToken).toBe(1);
  });

  test("a new key costs one write and no read of the floors, once they are known", async () => {
    const { engine, store } = await withDeletedKey();
    await take(engine, "first");
    const { gets, applies } = store;
    await take(engine, "second");
    // The key, and on a shared store the token floor of a restore.
    expect([store.gets - gets, store.applies - applies]).toEqual([exclusive ? 1 : 2, 1]);
  });
});

describe("two processes", () => {
  /** Another process takes the key twice, and deletes it. */
  async function useAndDelete({ other, clock }: Awaited<ReturnType<typeof withRetention>>) {
    await lock(other, "k");
    const token = await lock(other, "k");
    await sweepAfterRetention({ engine: other, clock });
    return token;
  }

  test("one that has looked at the floors before a deletion creates the key above it", async () => {
    const tested = await withRetention(false);
    const { engine, store } = tested;
    await useAndDelete(tested);
    await take(engine, "floors-known", { ttlSeconds: 600 });
    let highest = 0;
    const rival = async () => {
      highest = await useAndDelete(tested);
    };
    store.scripts.push({ kind: "after", rival });
    const { fencingToken } = await take(engine, "k", { ttlSeconds: 600 });
    expect([highest, fencingToken]).toEqual([4, 5]);
  });

  test("a creation that arrives after the key's deletion is refused", async () => {
    const tested = await withRetention(false);
    const { engine, store } = tested;
    const apply = store.apply.bind(store);
    let arrive = (): ReturnType<typeof apply> => Promise.reject(new Error("nothing was sent"));
    store.apply = async (batch) => {
      store.apply = apply;
      arrive = () => apply(batch);
      return { kind: "unknown", cause: new Error("no response yet") };
    };
    expect(await lock(engine, "k")).toBe(1);
    await useAndDelete(tested);
    expect(await arrive()).toMatchObject({ kind: "conflict" });
  });

  test.each(["lose-response", "lose-request", "land-late"] as const)(
    "a deletion with an unknown outcome (%s) raises the floors with it",
    async (kind) => {
      const tested = await withRetention(false);
      await lock(tested.engine, "k");
      tested.store.scripts.push({ kind });
      await sweepAfterRetention(tested);
      expect(storedKeys(tested.store)).toEqual([]);
      expect(await lock(tested.other, "k")).toBe(2);
    },
  );
});

describe("a store that goes back", () => {
  test.each([undefined, ["default"]])("a restore of %s keeps the floors", async (namespaces) => {
    const tested = await withRetention();
    await save(tested.engine, "k");
    await removeState(tested.engine, "k");
    await sweepAfterRetention(tested);
    // The floors alone must keep older releases out.
    await tested.engine.queries.setNamespaceConfig({ retentionSeconds: 0 });
    const { engine, store } = await restored(await backupOf(tested.engine, namespaces));
    expect(store.objects.has(lockOutName)).toBe(true);
    expect(await lock(engine, "k")).toBe(2 + tokenJumpMin + 1);
    expect(await save(engine, "k")).toBe(2 + tokenJumpMin + 1);
  });

  test("a restore stays above a key that took over another's token after the backup", async () => {
    const tested = testEngine();
    const { engine, store } = tested;
    await lock(engine, "quiet");
    const bytes = floorsCodec.encode({ token: 5 * tokenJumpMin, version: 0 }, "w");
    await store.apply([{ kind: "put", name: "f/default", bytes, when: any }]);
    await lock(engine, "busy");
    await store.apply([{ kind: "delete", name: "f/default", when: any }]);
    const backup = await backupOf(engine);
    await engine.queries.setNamespaceConfig({ retentionSeconds: 1 });
    await sweepAfterRetention(tested);
    const lost = await lock(engine, "quiet");
    expect(lost).toBeGreaterThan(5 * tokenJumpMin);
    expect(await lock((await restored(backup)).engine, "quiet")).toBeGreaterThan(lost);
  });

  test("after a loss of writes, tokens rise above the floors, and the lock-out stays", async () => {
    const { store } = await withRetention();
    const bytes = floorsCodec.encode({ token: 5 * tokenJumpMin, version: 0 }, "w");
    await store.apply([{ kind: "put", name: "f/default", bytes, when: any }]);
    const log = { afterLoss: (raise: (ageMs: number) => unknown) => raise(0) };
    await raiseTokensAfterLoss(Object.assign(store, { log }) as unknown as Store);
    expect((await readRestoreMark(store))?.tokenFloor).toBeGreaterThanOrEqual(6 * tokenJumpMin);
    expect(String(store.objects.get(".lockd/restored")?.bytes)).toContain("retention");
  });
});
