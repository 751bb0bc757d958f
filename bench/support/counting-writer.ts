/**
 * Counts up one key under its lease until it is killed. Prints each count once its commit is
 * acknowledged, with the fencing token.
 *
 * node bench/support/counting-writer.ts STORE_URL KEY TTL_MS
 */
import { writeSync } from "node:fs";
import { openLockd } from "../../src/index.ts";

const [store = "", key = "", ttlMs] = process.argv.slice(2);
const lockd = await openLockd({ store });
for (;;) {
  const lease = await lockd.acquire({ key, owner: `p${process.pid}`, ttlMs: Number(ttlMs) });
  const count = (await lease.loadOr({ count: 0 })).count + 1;
  await lease.save({ count });
  await lease.release();
  writeSync(1, `${count} ${lease.fencingToken}\n`);
}
