/** The sweep deletes expired dedupe keys, and no others. */
import { expect, test } from "vitest";
import { dedupeKeyGraceMs } from "../../../src/engine/queues/groups-and-dedupe.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { silentTelemetry, type Telemetry } from "../../../src/ports/telemetry.ts";
import { settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, type TestEngine, testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const dedupeWindowSeconds = 100;

async function put({ engine }: TestEngine, key: string): Promise<boolean> {
  const request = { queue, dedupeKey: key, dedupeWindowSeconds };
  return (await engine.queues.enqueue(request, Buffer.from("x"))).duplicate;
}

const keysIn = (store: ScriptedStore): number =>
  [...store.objects.keys()].filter((name) => name.startsWith("d/")).length;

const sweep = ({ engine }: TestEngine) =>
  engine.sweep({ opsMax: 1_000, signal: undefined, mode: "transparent" });

test("expired keys go, and those within their window still catch duplicates", async () => {
  const fixture = testEngine();
  for (let at = 0; at < 300; at += 1) await put(fixture, `old ${at}`);
  await fixture.clock.advance(dedupeWindowSeconds * 1_000 + dedupeKeyGraceMs - 1);
  await put(fixture, "young");
  await sweep(fixture);
  expect(keysIn(fixture.store)).toBe(301);
  await fixture.clock.advance(1);
  await sweep(fixture);
  expect([keysIn(fixture.store), await put(fixture, "young")]).toEqual([1, true]);
  await fixture.engine.close();
});

test("a key that is taken again just before its deletion stays", async () => {
  const fixture = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  await put(fixture, "k");
  await fixture.clock.advance(dedupeWindowSeconds * 1_000 + dedupeKeyGraceMs);
  fixture.store.scripts.push({ kind: "after", rival: () => put(fixture, "k") });
  await sweep(fixture);
  expect([fixture.store.scripts, await put(fixture, "k")]).toEqual([[], true]);
  await fixture.engine.close();
});

test("a commit delayed past the window by a crash still finds its key taken", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const first = testEngine({ store });
  const random = countingRandom();
  for (let at = 0; at < 1_000; at += 1) random.xid();
  const next = testEngine({ store, clock: first.clock, random });
  // This triggers a recovery scan, so the next one is some seconds away.
  await put(next, "before");
  const txnId = "00000000000000000tg0";
  const key = { queue, dedupeKey: "k", dedupeWindowSeconds: 1 };
  await first.engine.queues.enqueue({ ...key, txnId }, Buffer.from("second"));
  await first.engine.queues.enqueue(key, Buffer.from("first"));
  // The decision is written, and the process dies before it is carried out.
  const dead = { kind: "wait", until: new Promise<never>(() => {}) } as const;
  store.scripts.push({ kind: "work" }, dead, dead, dead);
  void first.engine.transactions.decide({ txnId, state: "commit", tcTerm: 1 });
  await settled();
  store.scripts.length = 0;
  await first.clock.advance(2_000);
  for (let at = 0; at < 200; at += 1) await put(next, `other ${at}`);
  // The key's window is over, but not its grace. Only the recovery of transactions is left out.
  await next.engine.sweep({
    opsMax: 1_000,
    signal: undefined,
    mode: "transparent",
    onlyExpired: true,
  });
  const messagesIn = (): number =>
    [...store.objects.keys()].filter((name) => name.startsWith("m/")).length;
  expect(messagesIn()).toBe(203);
  await next.engine.transactions.replay({ txnId });
  expect(messagesIn()).toBe(202);
  const page = { queue, owner: "w", waitSeconds: -1, pageSize: 64 };
  const texts: string[] = [];
  for (let taken = 0; taken < 202;) {
    const some = await next.engine.queues.dequeue(page);
    if (some.length === 0) break;
    taken += some.length;
    for (const { payload } of some) texts.push(String(payload));
  }
  expect(texts).toContain("first");
  expect(texts).not.toContain("second");
  await next.engine.close();
});

test("a failure to read the keys is logged", async () => {
  const warned: string[] = [];
  const telemetry = {
    ...silentTelemetry,
    warn: (_sys: string, event: string) => warned.push(event),
  };
  const fixture = testEngine({ telemetry: telemetry as Telemetry });
  const scan = fixture.store.scan.bind(fixture.store);
  fixture.store.scan = async (prefix, options) => {
    if (prefix === "d/") throw new StoreFailure("unavailable", "not now");
    return scan(prefix, options);
  };
  await expect(sweep(fixture)).rejects.toMatchObject({ code: "store_unavailable" });
  await fixture.engine.close();
  expect(warned).toEqual(["queue.dedupe_keys.failed"]);
});
