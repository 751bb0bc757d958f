/** The record cache is limited by bytes, not by the number of records. */
import { expect, test } from "vitest";
import { put } from "../../../src/engine/records/decision.ts";
import { decodeJsonRecord, encodeJsonRecord } from "../../../src/engine/records/envelope.ts";
import { RecordKind, type Ref } from "../../../src/engine/records/record-kind.ts";
import { Records } from "../../../src/engine/records/records.ts";
import { MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, testEngine } from "../../support/test-engine.ts";

const envelope = { letter: "Z", noun: "text" };
const bytesMax = 100_000;

function open() {
  const store = new ScriptedStore();
  const records = new Records({ store, clock: new ManualClock(), random: countingRandom() });
  const kind = new RecordKind<string>(
    {
      encode: (value, writeId) => encodeJsonRecord(envelope, [value, writeId]),
      decode(name, bytes) {
        const [value, writeId] = decodeJsonRecord(name, envelope, bytes) as [string, string];
        return { value, writeId };
      },
    },
    { bytesMax, isPermanent: true },
  );
  const ref = (name: string): Ref<string> => ({ kind, name });
  const write = (name: string, next: string): Promise<void> =>
    records.change((view) => {
      view.read(ref(name));
      return { kind: "write", writes: [put(ref(name), next)], result: undefined };
    });
  /** Names that are answered without a read. */
  const remembered = async (names: readonly string[]): Promise<string[]> => {
    const found: string[] = [];
    for (const name of names) if (kind.peek(name)?.loaded === true) found.push(name);
    return found;
  };
  return { store, records, kind, ref, write, remembered };
}

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `r${at}`);

test("long records leave room for fewer than short ones", async () => {
  const long = open();
  for (const name of names(50)) await long.write(name, "x".repeat(10_000));
  const short = open();
  for (const name of names(50)) await short.write(name, "x");
  expect(long.kind.size * 10_000).toBeLessThanOrEqual(bytesMax);
  expect(long.kind.size).toBeGreaterThan(3);
  expect(short.kind.size).toBe(50);
});

test("the oldest records are evicted, and reread when needed", async () => {
  const { write, remembered, records, ref, store } = open();
  for (const name of names(50)) await write(name, name.repeat(3_000));
  expect(await remembered(["r0", "r49"])).toEqual(["r49"]);
  const { gets } = store;
  expect(await records.known(ref("r49"))).toBe("r49".repeat(3_000));
  expect(store.gets).toBe(gets);
  expect(await records.known(ref("r0"))).toBe("r0".repeat(3_000));
  expect(store.gets).toBe(gets + 1);
});

test("a record that grows and shrinks is charged at its current size", async () => {
  const { write, kind } = open();
  for (const name of names(20)) await write(name, "small");
  for (let round = 0; round < 50; round += 1) {
    await write("r0", "x".repeat(50_000));
    await write("r0", "small");
  }
  expect(kind.size).toBe(20);
});

test("a single record above the limit is written, and not kept", async () => {
  const { write, records, ref, kind } = open();
  await write("huge", "x".repeat(2 * bytesMax));
  expect(kind.size).toBe(0);
  expect(await records.known(ref("huge"))).toHaveLength(2 * bytesMax);
});

test("cached records share no memory with the buffers they came in", async () => {
  const { engine, store } = testEngine();
  const received = Buffer.alloc(64 * 1024, `{"n":1}`);
  const body = received.subarray(7, 14);
  const lease = await engine.acquire({ key: "k", owner: "w", ttlSeconds: 30 });
  await engine.update(lease, body);
  await engine.queues.enqueue({ queue: "q" }, body);
  const { body: state } = await engine.get(lease);
  expect(state).toBeInstanceOf(Uint8Array);
  expect((state as Uint8Array).buffer.byteLength).toBe(body.length);
  const foreign = [received.buffer, Buffer.allocUnsafe(1).buffer];
  for (const { buffer } of objectsOf(store)) expect(foreign).not.toContain(buffer);
});

test("a store in memory keeps no more than a record's own bytes", async () => {
  const store = new MemoryStore();
  const bytes = encodeJsonRecord(envelope, "text");
  await store.apply([{ kind: "put", name: "r", bytes, when: { kind: "any" } }]);
  expect((await store.get("r"))?.bytes.buffer.byteLength).toBe(bytes.length);
});

test("a server keeps far fewer large states in memory than would fit its limit", async () => {
  const { engine, store } = testEngine();
  for (const key of names(1_000)) {
    const lease = await engine.acquire({ key, owner: "w", ttlSeconds: 30 });
    await engine.update({ ...lease, release: "commit" }, Buffer.from(`"${"x".repeat(7_500)}"`));
  }
  const { gets } = store;
  await engine.describe({ key: "r999" });
  expect(store.gets).toBe(gets);
  await engine.describe({ key: "r0" });
  expect(store.gets).toBe(gets + 1);
});

function objectsOf({ objects }: ScriptedStore): readonly Uint8Array[] {
  return [...objects.values()].map(({ bytes }) => bytes);
}
