/**
 * Raises the fencing tokens and versions of a store that has lost its newest writes, as by a
 * failover of its database. Unlike a restore, it ends no lease, because the holders are still at
 * work. A key's token cannot change under its lease, so this lifts the floor above all keys, in one
 * write. A key's next grant applies that floor; only the versions of held keys have to jump now.
 */

import { floorsPrefix, highestNumberIn } from "../../../engine/keys/key-floors.ts";
import { recordPrefix, skippingTo } from "../../../engine/keys/key-record.ts";
import { keyCodec } from "../../../engine/keys/record-codec.ts";
import { jumpAfter, raiseTokenFloor, TokenFloor } from "../../../engine/records/store-mark.ts";
import { callStore, scanPages, unlessDamaged } from "../../../engine/store-failure.ts";
import {
  listLimitMax,
  type NamedObject,
  type Store,
  type StoredObject,
} from "../../../ports/store.ts";

/** To be awaited before an engine opens on the store. @throws store errors */
export async function raiseTokensAfterLoss(store: Store): Promise<void> {
  const { log } = store;
  await callStore(async () =>
    log?.afterLoss(async (ageMs) => {
      await raiseTokenFloor(store, await highestNumber(store), jumpAfter(ageMs));
      const floor = await new TokenFloor(store).read();
      for await (const page of scanPages(store, recordPrefix, { limit: listLimitMax })) {
        await Promise.all(page.map((found) => skipVersionsIfHeld(store, found, floor)));
      }
    }),
  );
}

async function highestNumber(store: Store): Promise<number> {
  let highest = 0;
  // The floors last: a key that is deleted during the scan has raised them by then.
  for (const prefix of [recordPrefix, floorsPrefix]) {
    for await (const page of scanPages(store, prefix, { limit: listLimitMax })) {
      for (const record of page) {
        const read = unlessDamaged(() => highestNumberIn(record));
        if ("value" in read) highest = Math.max(highest, read.value);
      }
    }
  }
  return highest;
}

async function skipVersionsIfHeld(store: Store, found: NamedObject, floor: number): Promise<void> {
  const { name } = found;
  for (let stored: StoredObject | undefined = found; stored; stored = await store.get(name)) {
    const { bytes: before, tag } = stored;
    const read = unlessDamaged(() => keyCodec.decode(name, before));
    if ("damage" in read || read.value.value.lease === undefined) return;
    // The id stays, so that the writer of the record can still find out that its write has landed.
    const { value: record, writeId } = read.value;
    const bytes = keyCodec.encode(skippingTo(record, floor), writeId);
    const when = { kind: "tag", tag } as const;
    if ((await store.apply([{ kind: "put", name, bytes, when }])).kind === "applied") return;
  }
}
