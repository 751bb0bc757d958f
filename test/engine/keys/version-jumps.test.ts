/** No version names two states: a key's versions jump whenever its tokens do. */
import { describe, expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { floorsCodec } from "../../../src/engine/keys/key-floors.ts";
import { absentRecord } from "../../../src/engine/keys/key-record.ts";
import { encodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { tokenJumpMin } from "../../../src/engine/records/store-mark.ts";
import { raiseTokensAfterLoss } from "../../../src/features/shared-log/engine/raise-tokens.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import type { Store } from "../../../src/ports/store.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { type TestEngine, testEngine } from "../../support/test-engine.ts";
import { removeState, save, take } from "./retention-steps.ts";

const state = Buffer.from("2");

async function afterRestore({ engine }: TestEngine): Promise<Engine> {
  return (await restored(await backupOf(engine))).engine;
}

/** The engine that opens the store once a loss of later writes was noticed. */
async function afterLoss({ store, clock }: TestEngine): Promise<Engine> {
  const log = { afterLoss: (raise: (ageMs: number) => unknown) => raise(0) };
  await raiseTokensAfterLoss(Object.assign(store, { log }) as unknown as Store);
  Object.assign(store, { log: undefined });
  return testEngine({ store, clock, random: systemRandom() }).engine;
}

const versionOf = async (engine: Engine, key = "k") => (await engine.status({ key })).version;

describe.each([
  ["a restore", afterRestore],
  ["lost writes", afterLoss],
])("after %s", (_name, goBack) => {
  async function withOneVersion(): Promise<Engine> {
    const tested = testEngine();
    await save(tested.engine, "k");
    return await goBack(tested);
  }

  test("a state keeps its version, the next one jumps, and the others follow it", async () => {
    const engine = await withOneVersion();
    expect(await versionOf(engine)).toBe(1);
    const jumped = await save(engine, "k");
    expect(jumped).toBeGreaterThan(tokenJumpMin);
    expect(await save(engine, "k")).toBe(jumped + 1);
  });

  test("a key that the store lacks has version 0, and jumps too", async () => {
    const engine = await withOneVersion();
    const lease = await take(engine, "later");
    await engine.update({ ...lease, ifVersion: 0, release: "commit" }, state);
    expect(await versionOf(engine, "later")).toBeGreaterThan(tokenJumpMin);
  });

  test("a removal jumps", async () => {
    const engine = await withOneVersion();
    await removeState(engine, "k");
    expect(await versionOf(engine)).toBeGreaterThan(tokenJumpMin);
  });

  test("a version that was read before does not match the next state", async () => {
    const engine = await withOneVersion();
    await save(engine, "k");
    const stale = engine.update({ ...(await take(engine, "k")), ifVersion: 2 }, state);
    await expect(stale).rejects.toMatchObject({ code: "version_conflict" });
  });

  test("replace leaves the jump to a lease, and then works again", async () => {
    const engine = await withOneVersion();
    const replace = async (id: string) => {
      const { version: ifVersion, stateEtag: ifStateEtag } = await engine.status({ key: "k" });
      return await engine.replace({
        key: "k",
        id: id.repeat(16),
        ifVersion,
        ifStateEtag,
        state: "3",
      });
    };
    expect(await replace("a")).toMatchObject({ outcome: "needs_lease", version: 1 });
    const jumped = await save(engine, "k");
    expect(await replace("b")).toMatchObject({ outcome: "replaced", version: jumped + 1 });
  });

  const high = 5 * tokenJumpMin;
  test.each([
    ["k/default/k", encodeRecord({ ...absentRecord, fencingToken: 1, version: high }, "w")],
    ["f/default", floorsCodec.encode({ token: 1, version: high }, "w")],
  ])("the jump starts above the version in %s, not only above its token", async (name, bytes) => {
    const tested = testEngine();
    await tested.store.apply([{ kind: "put", name, bytes, when: { kind: "any" } }]);
    expect(await save(await goBack(tested), "k")).toBeGreaterThan(high + tokenJumpMin);
  });

  test("the commit of a lease that is gone counts as lost, also after later commits", async () => {
    const engine = await withOneVersion();
    const elsewhere = testEngine({ random: systemRandom() }).engine;
    await save(elsewhere, "k");
    const gone = { ...(await take(elsewhere, "k")), expectedChanges: 1, expectedVersion: 2 };
    await save(engine, "k");
    await save(engine, "k");
    expect(await engine.release(gone)).toMatchObject({ lost: true });
  });
});

test("the same backup jumps further at each restore", async () => {
  const backup = await backupOf(testEngine().engine);
  const first = await save((await restored(backup, 10_000)).engine, "k");
  expect(await save((await restored(backup, 11_000)).engine, "k")).toBeGreaterThan(first + 9_000);
});

describe("a lease that has outlasted a loss of writes", () => {
  async function held(isStaged: boolean) {
    const tested = testEngine();
    const lease = await take(tested.engine, "k");
    if (isStaged) await tested.engine.update(lease, state);
    return { lease, engine: await afterLoss(tested) };
  }

  test.each([false, true])("commits the version that it is told; staged: %s", async (isStaged) => {
    const { lease, engine } = await held(isStaged);
    const { newVersion } = await engine.update({ ...lease, ifVersion: Number(isStaged) }, state);
    await engine.release(lease);
    expect(newVersion).toBeGreaterThan(tokenJumpMin);
    expect(await versionOf(engine)).toBe(newVersion);
  });

  test("is told the version of its removal", async () => {
    const { lease, engine } = await held(true);
    const { newVersion } = await engine.remove(lease);
    await engine.release(lease);
    expect(await versionOf(engine)).toBe(newVersion);
  });

  test("commits what it had staged under a new version, and is never told it was lost", async () => {
    const { lease, engine } = await held(true);
    const release = () => engine.release({ ...lease, expectedChanges: 1, expectedVersion: 1 });
    expect((await release()).lost).toBeUndefined();
    expect(await versionOf(engine)).toBeGreaterThan(tokenJumpMin);
    await save(engine, "k");
    await expect(release()).rejects.toMatchObject({ code: "txn_not_found" });
  });
});
