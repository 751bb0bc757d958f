import type { KeyRecord } from "../keys/key-record.ts";
import { decodeRecord } from "../keys/record-codec.ts";
import { pause } from "../ports/clock.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import { callStore, scanPages } from "../store-failure.ts";
import type { KeyRange } from "./change-filter.ts";

/** Records read between two pauses. */
const recordPageSize = 256;

/**
 * Reads records from the store page by page in name order, yielding to the event loop between pages
 * so that leases are not delayed. The pages are not one snapshot.
 * @throws store errors
 */
export async function* walkRecords(
  { store, clock }: Pick<EnginePorts, "store" | "clock">,
  { name, isPrefix }: KeyRange,
): AsyncGenerator<readonly { readonly name: string; readonly record: KeyRecord }[]> {
  if (!isPrefix) {
    const stored = await callStore(() => store.get(name));
    if (stored !== undefined) yield [{ name, record: decodeRecord(name, stored.bytes).record }];
    return;
  }
  let isFirst = true;
  for await (const page of scanPages(store, name, { limit: recordPageSize })) {
    if (!isFirst) await pause(clock, 0);
    isFirst = false;
    yield page.map((one) => ({ name: one.name, record: decodeRecord(one.name, one.bytes).record }));
  }
}
