/**
 * A process that takes a key of a directory when its parent says so: see directory-turns.ts.
 *
 * node bench/support/turn-taker.ts STORE_URL [SLOTS]
 */
import assert from "node:assert/strict";
import { on } from "node:events";
import { type LeaseSession, openLockd } from "lockd";
import { logger } from "../peers/library-loads.ts";
import { pad } from "./cycles.ts";
import { machineMs } from "./median.ts";

export type Order = "acquire" | "release";

/** Times are by the machine's monotonic clock, which all processes share. */
export type Report =
  | { readonly kind: "ready" }
  | { readonly kind: "granted"; readonly atMs: number; readonly key: string; readonly n: number }
  | { readonly kind: "released"; readonly calledAtMs: number };

const [store = "", slots] = process.argv.slice(2);
const report = (what: Report): void => void process.send?.(what);
process.once("disconnect", () => process.exit(1));

const lockd = await openLockd({ store, logger });
// The first lease of a process loads and compiles code.
await lockd.withLease(`warm-up/${process.pid}`, (lease) => lease.saveAndRelease({ pad }));
const orders = on(process, "message") as AsyncIterable<[Order]>;
report({ kind: "ready" });

let held: { readonly lease: LeaseSession; readonly n: number } | undefined;
for await (const [order] of orders) {
  if (order === "acquire") {
    const lease = await lockd.acquire("turns", { slots: slots ? Number(slots) : undefined });
    const atMs = machineMs();
    held = { lease, n: (await lease.loadOr({ n: 0 })).n };
    report({ kind: "granted", atMs, key: lease.key, n: held.n });
  } else {
    assert(held !== undefined, "nothing is held");
    const calledAtMs = machineMs();
    await held.lease.saveAndRelease({ n: held.n + 1, pad });
    report({ kind: "released", calledAtMs });
  }
}
