/**
 * `writer.ts STORE TOLERATED`: appends the fencing token of each of its leases to one key's list,
 * and prints the token once the commit is acknowledged. SIGTERM stops it. After SIGUSR2 it crashes
 * as a holder, with a change that is staged and must never show.
 */
import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { isLeaseLost, LockdError, openLockd } from "lockd";

const [store = "", tolerated] = process.argv.slice(2);
const options = { ttlMs: 6_000, waitMs: "forever" } as const;
const asked = new Set<string>();
for (const signal of ["SIGTERM", "SIGUSR2"]) process.on(signal, () => asked.add(signal));

await using lockd = await openLockd({ store });
while (!asked.has("SIGTERM")) {
  try {
    const token = await lockd.withLease("list", options, async (lease) => {
      if (asked.has("SIGUSR2")) {
        await lease.save([]);
        process.kill(process.pid, "SIGKILL");
      }
      await lease.save([...(await lease.loadOr<number[]>([])), lease.fencingToken]);
      return lease.fencingToken;
    });
    writeSync(1, `${token}\n`);
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    if (tolerated !== "any failure" && !isLeaseLost(error)) throw error;
    console.error(error.message);
    await sleep(1_000);
  }
}
