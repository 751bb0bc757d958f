/** Changes of one record are serialised, even when the store delays the write that created it. */
import { expect, test } from "vitest";
import { create, put } from "../../../src/engine/records/decision.ts";
import { RecordKind } from "../../../src/engine/records/record-kind.ts";
import { Records } from "../../../src/engine/records/records.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom } from "../../support/test-engine.ts";

interface Counted {
  readonly count: number;
  readonly writeId: string;
}

const codec = {
  encode: ({ count }: Counted, writeId: string) => Buffer.from(JSON.stringify({ count, writeId })),
  decode: (_name: string, bytes: Uint8Array) => {
    const value = JSON.parse(Buffer.from(bytes).toString()) as Counted;
    return { value, writeId: value.writeId };
  },
};

test("a waiting change gets a record whose creation is acknowledged late", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const records = new Records({ store, clock: new ManualClock(), random: countingRandom() });
  const kind = new RecordKind(codec, { bytesMax: 10_000, isPermanent: false });
  const ref = { kind, name: "r" };
  const countUp = () =>
    records.change((view) => {
      const count = (view.read(ref)?.count ?? 0) + 1;
      return { kind: "write", writes: [put(ref, { count, writeId: "" })], result: count };
    });
  const [made, changed, changedAgain] = [1, 2, 3].map(() => Promise.withResolvers<void>());
  store.scripts.push({ kind: "respond-late", until: made?.promise ?? settled(), isLost: true });
  const making = records.change(() => {
    const writes = [create(ref, { count: 1, writeId: "" })];
    return { kind: "write", writes, result: "made" };
  });
  await settled();
  expect(await countUp()).toBe(2);
  store.scripts.push({ kind: "wait", until: changed?.promise ?? settled() });
  const third = countUp();
  await settled();
  const waiting = countUp();
  made?.resolve();
  expect(await making).toBe("made");
  store.scripts.push({ kind: "wait", until: changedAgain?.promise ?? settled() });
  const last = countUp();
  await settled();
  changed?.resolve();
  await settled();
  changedAgain?.resolve();
  expect(await Promise.all([third, waiting, last])).toEqual([3, 4, 5]);
});
