/** What a watch reports when its engine is restarted, or its store goes back. */
import { describe, expect, onTestFinished, test } from "vitest";
import { failure } from "../../../../src/api/errors.ts";
import type { ChangesRequest, Observation } from "../../../../src/api/observation.ts";
import type { Engine } from "../../../../src/engine/engine.ts";
import { tokenJumpMin } from "../../../../src/engine/records/store-mark.ts";
import { restoreBackup } from "../../../../src/features/backup/engine/restore-backup.ts";
import { followChanges } from "../../../../src/features/watch/client/follow-changes.ts";
import { systemRandom } from "../../../../src/platform/random.ts";
import { removeState, save, take } from "../../../engine/keys/retention-steps.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { ScriptedStore } from "../../../support/scripted-store.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { backupOf, inPieces } from "../../backup/engine/restored-store.ts";

/** One address, at which engines and stores replace each other. */
class Site {
  readonly clock = new ManualClock();
  engine: Engine;
  readonly #exclusive: boolean;
  #store: ScriptedStore;

  constructor(exclusive: boolean) {
    this.#exclusive = exclusive;
    this.#store = new ScriptedStore({ exclusive });
    this.engine = this.#open();
  }

  /** The watch is back only when the clock advances. */
  async restart(): Promise<void> {
    await this.engine.close();
    this.engine = this.#open();
  }

  async restore(backup: Uint8Array): Promise<void> {
    const store = new ScriptedStore({ exclusive: this.#exclusive });
    await restoreBackup({ store, clock: this.clock, random: systemRandom() }, inPieces(backup));
    this.#store = store;
    await this.restart();
  }

  /** Returns a function that gives the events of states since its last call. */
  watch(request: ChangesRequest, first?: Observation["changes"]): () => Promise<readonly string[]> {
    const over = new AbortController();
    const prepared = [first];
    const changes: Observation["changes"] = (...call) =>
      prepared.pop()?.(...call) ?? this.engine.observation.changes(...call);
    const options = { clock: this.clock, signal: over.signal };
    const lines: string[] = [];
    const follow = async (): Promise<void> => {
      for await (const event of followChanges({ changes } as Observation, request, options)) {
        const { kind, key, version } = event;
        if (kind.startsWith("state_")) lines.push(`${kind.slice(6)} ${key} ${version}`);
      }
    };
    const following = follow();
    onTestFinished(async () => {
      over.abort();
      await this.clock.advance(10_000);
      await following;
    });
    return async () => {
      await this.clock.advance(10_000);
      return lines.splice(0);
    };
  }

  #open(): Engine {
    return testEngine({ store: this.#store, clock: this.clock, random: systemRandom() }).engine;
  }
}

describe.each([
  ["with a server", true],
  ["without a server", false],
])("%s", (_name, exclusive) => {
  test.each<ChangesRequest>([
    { key: "k" },
    { prefix: "k" },
    { key: "k", fromVersion: 2 },
    { namespace: "default" },
  ])("a restart is no event for %j, and the next commit is one", async (request) => {
    const site = new Site(exclusive);
    await save(site.engine, "k");
    await save(site.engine, "k");
    await save(site.engine, "k-removed");
    await removeState(site.engine, "k-removed");
    const news = site.watch(request);
    expect(await news()).toEqual([]);
    await site.restart();
    expect(await news()).toEqual([]);
    await save(site.engine, "k");
    expect(await news()).toEqual(["committed k 3"]);
  });

  test("what was committed during a break is reported, also below fromVersion", async () => {
    const site = new Site(exclusive);
    for (const key of ["a", "b", "b", "b"]) await save(site.engine, key);
    const news = site.watch({ prefix: "", fromVersion: 2 });
    expect(await news()).toEqual(["committed b 3"]);
    await site.restart();
    for (const key of ["a", "c"]) await save(site.engine, key);
    expect(await news()).toEqual(["committed a 2", "committed c 1"]);
  });

  test("a watch that continues from an unknown event reports the present states", async () => {
    const site = new Site(exclusive);
    await save(site.engine, "k");
    expect(await site.watch({ key: "k", after: "earlier.7" })()).toEqual(["committed k 1"]);
  });

  test("after a restore it reports the states that differ, and goes on", async () => {
    const site = new Site(exclusive);
    for (const key of ["changed", "same"]) await save(site.engine, key);
    const backup = await backupOf(site.engine);
    for (const key of ["changed", "later", "removed"]) await save(site.engine, key);
    await removeState(site.engine, "removed");
    const news = site.watch({ prefix: "" });
    expect(await news()).toEqual([]);
    await site.restore(backup);
    expect(await news()).toEqual(["committed changed 1", "removed later 0"]);
    const version = await save(site.engine, "later");
    expect(version).toBeGreaterThan(tokenJumpMin);
    expect(await news()).toEqual([`committed later ${version}`]);
    await site.restart();
    expect(await news()).toEqual([]);
  });

  test("another state under the same version is reported", async () => {
    const other = testEngine().engine;
    await other.update({ ...(await take(other, "k")), release: "commit" }, Buffer.from("2"));
    const site = new Site(exclusive);
    await save(site.engine, "k");
    const news = site.watch({ key: "k" });
    expect(await news()).toEqual([]);
    await site.restore(await backupOf(other));
    expect(await news()).toEqual(["committed k 1"]);
  });

  test("a reading that a shutdown cuts short is not called complete", async () => {
    const { engine } = new Site(exclusive);
    for (const key of ["a", "b"]) await save(engine, key);
    const kinds: string[] = [];
    for await (const { kind } of await engine.observation.changes({ prefix: "", fromVersion: 0 })) {
      kinds.push(kind);
      engine.beginDrain(0);
    }
    expect(kinds).toEqual(["state_committed"]);
  });
});

test("a commit after the start is reported once, also if the first reading finds it", async () => {
  const site = new Site(true);
  const { engine } = site;
  await save(engine, "old");
  async function changes(request: ChangesRequest) {
    const stream = await engine.observation.changes(request);
    await save(engine, "early");
    return stream;
  }
  const news = site.watch({ prefix: "" }, changes);
  expect(await news()).toEqual(["committed early 1"]);
  await site.restart();
  expect(await news()).toEqual([]);
});

test("a watch waits for a server whose store was replaced, but ends if its own was", async () => {
  const { engine, clock } = testEngine();
  const endpoints = ["http://locks", undefined];
  let opened = 0;
  async function changes(request: ChangesRequest) {
    opened += 1;
    if (opened > 1) throw failure("store_replaced", "gone", { endpoint: endpoints.shift() });
    const stream = await engine.observation.changes(request);
    await stream.close();
    return stream;
  }
  const { signal } = new AbortController();
  const events = followChanges({ changes } as Observation, { key: "k" }, { clock, signal });
  const ended = Array.fromAsync(events).catch((error: unknown) => error);
  await clock.advance(60_000);
  expect(opened).toBe(3);
  expect(await ended).toMatchObject({ code: "store_replaced" });
});

test("a stream that resumes where it broke repeats no commit, and removes no key", async () => {
  const site = new Site(true);
  const { observation } = site.engine;
  await save(site.engine, "a");
  // The first stream takes its position before two commits, reads the store, and then breaks.
  const first = await observation.changes({ prefix: "", fromVersion: 0 });
  await save(site.engine, "b");
  await save(site.engine, "b");
  async function* untilReady() {
    for await (const event of first) {
      yield event;
      if (event.kind === "ready") return;
    }
  }
  const broken = { close: first.close, [Symbol.asyncIterator]: untilReady };
  const news = site.watch({ prefix: "", fromVersion: 0 }, async () => broken);
  expect(await news()).toEqual(["committed a 1", "committed b 2"]);
});
