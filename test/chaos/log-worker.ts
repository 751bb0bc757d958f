/** A program that uses the built library on a shared store. Argument: the store's URL. */
import type * as Library from "../../src/index.ts";
import type { Note, Order } from "./log-lanes.ts";

const built = new URL("../../dist/index.js", import.meta.url).href;
const { LockdError, openLockd } = (await import(built)) as typeof Library;

let lockd: Awaited<ReturnType<typeof openLockd>> | undefined;

function tell(note: Note): void {
  process.send?.(note);
}

async function write({ key, field, ttlMs }: Order): Promise<void> {
  lockd ??= await openLockd({ store: process.argv[2] ?? "" });
  const lease = await lockd.acquire({ key, owner: field, ttlMs, waitMs: ttlMs });
  tell({ kind: "granted", token: lease.fencingToken });
  const state = await lease.loadOr({ count: 0 });
  tell({ kind: "read", count: state.count });
  await lease.save({ ...state, count: state.count + 1, [field]: lease.fencingToken });
  await lease.release();
}

process.on("disconnect", () => process.exit());
process.on("message", async (order: Order) => {
  try {
    await write(order);
    tell({ kind: "committed" });
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    tell({ kind: "failed", code: error.code, message: error.message });
  }
});
