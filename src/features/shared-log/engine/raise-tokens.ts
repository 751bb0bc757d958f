/**
 * Raises the fencing tokens of a store that has lost its newest writes, as by a failover of its
 * database. Unlike a restore, it ends no lease, because the holders are still at work. A key's
 * token cannot change under its lease, so this lifts the floor above all keys, in one write.
 */

import { floorsPrefix, tokenIn } from "../../../engine/keys/key-floors.ts";
import { recordPrefix } from "../../../engine/keys/key-record.ts";
import {
  raiseTokenFloor,
  tokenJumpMin,
  tokensPerSecondMax,
} from "../../../engine/records/store-mark.ts";
import { callStore, scanPages, unlessDamaged } from "../../../engine/store-failure.ts";
import { listLimitMax, type Store } from "../../../ports/store.ts";

/** To be awaited before an engine opens on the store. @throws store errors */
export async function raiseTokensAfterLoss(store: Store): Promise<void> {
  const { log } = store;
  await callStore(async () =>
    log?.afterLoss(async (ageMs) => {
      // The sum grows with every millisecond, so that a store that is set back to the same state
      // twice, and so loses its first raise, gets higher tokens the second time.
      const jump = tokenJumpMin + Math.ceil((ageMs * tokensPerSecondMax) / 1000);
      await raiseTokenFloor(store, await highestToken(store), jump);
    }),
  );
}

async function highestToken(store: Store): Promise<number> {
  let highest = 0;
  // The floors last: a key that is deleted during the scan has raised them by then.
  for (const prefix of [recordPrefix, floorsPrefix]) {
    for await (const page of scanPages(store, prefix, { limit: listLimitMax })) {
      for (const record of page) {
        const read = unlessDamaged(() => tokenIn(record));
        if ("value" in read) highest = Math.max(highest, read.value);
      }
    }
  }
  return highest;
}
