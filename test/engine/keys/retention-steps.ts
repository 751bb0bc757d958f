/** Short forms of the calls that the tests of the retention make. */
import type { AcquireRequest, AcquireResult } from "../../../src/api/keys.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { type TestEngine, testEngine } from "../../support/test-engine.ts";

export const retentionMs = 60_000;

/** `other` is a second process on the store, unless that is exclusive. */
export async function withRetention(exclusive = true): Promise<TestEngine & { other: Engine }> {
  const tested = testEngine({ store: new ScriptedStore({ exclusive }) });
  const { engine, store, clock } = tested;
  await engine.queries.setNamespaceConfig({ retentionSeconds: retentionMs / 1000 });
  const other = exclusive ? engine : testEngine({ store, clock, random: systemRandom() }).engine;
  return { ...tested, other };
}

export function take(engine: Engine, key: string, more?: AcquireRequest): Promise<AcquireResult> {
  return engine.acquire({ key, owner: "w", blockSeconds: -1, ...more });
}

/** @returns the token */
export async function lock(engine: Engine, key: string, more?: AcquireRequest): Promise<number> {
  const lease = await take(engine, key, more);
  await engine.release(lease);
  return lease.fencingToken;
}

/** @returns the version */
export async function save(engine: Engine, key: string): Promise<number> {
  const lease = await take(engine, key);
  await engine.update(lease, Buffer.from("1"));
  await engine.release(lease);
  return (await engine.status({ key })).version;
}

export async function removeState(engine: Engine, key: string): Promise<void> {
  const lease = await take(engine, key);
  await engine.remove(lease);
  await engine.release(lease);
}

export async function sweep(engine: Engine): Promise<void> {
  await engine.sweep({ opsMax: 10_000, signal: undefined });
}

export async function sweepAfterRetention({ engine, clock }: Omit<TestEngine, "store">) {
  await clock.advance(retentionMs + 1_000);
  await sweep(engine);
}

export function storedKeys({ objects }: ScriptedStore): readonly string[] {
  return [...objects.keys()].filter((name) => name.startsWith("k/")).sort();
}
