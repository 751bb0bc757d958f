/** A write that is too large is refused before the store sees it. */
import { expect, test } from "vitest";
import { put } from "../../../src/engine/records/decision.ts";
import { RecordKind } from "../../../src/engine/records/record-kind.ts";
import { Records } from "../../../src/engine/records/records.ts";
import { BulkWriter } from "../../../src/ports/bulk-writer.ts";
import { batchBytesMax, nameBytesMax, recordBytesMax } from "../../../src/ports/store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom } from "../../support/test-engine.ts";

/** Writes records of these sizes in one write batch. */
async function written(...sizes: readonly number[]): Promise<unknown> {
  const store = new ScriptedStore();
  const records = new Records({ store, clock: new ManualClock(), random: countingRandom() });
  const kind = new RecordKind<number>(
    {
      encode: (size) => new Uint8Array(size),
      decode: (_, { length }) => ({ value: length, writeId: "" }),
    },
    { bytesMax: 0, isPermanent: true },
  );
  const writes = sizes.map((size, at) => put({ kind, name: `r${at}` }, size));
  const refusal = await records
    .change(() => ({ kind: "write", writes, result: undefined }))
    .catch(({ code, status }) => `${status} ${code}`);
  return [refusal, (await store.get("r0")) !== undefined];
}

test("one record may be larger than several together, but has a limit too", async () => {
  expect(await written(recordBytesMax)).toEqual([undefined, true]);
  expect(await written(recordBytesMax + 1)).toEqual(["413 document_too_large", false]);
  expect(await written(batchBytesMax, 1)).toEqual(["413 document_too_large", false]);
});

test("a restore refuses a name that no store can hold", async () => {
  const name = "é".repeat(nameBytesMax / 2 + 1);
  const step = { kind: "put", name, bytes: new Uint8Array(1), when: { kind: "any" } } as const;
  const added = new BulkWriter(new ScriptedStore()).add(step);
  await expect(added).rejects.toMatchObject({ kind: "too_large" });
});
