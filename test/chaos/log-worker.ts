/** A program that uses the built library on a shared store. Argument: the store's URL. */
import type * as Library from "../../src/index.ts";
import type { WriteEvent, WriteRequest } from "./log-writers.ts";

const built = new URL("../../dist/index.js", import.meta.url).href;
const { LockdError, openLockd } = (await import(built)) as typeof Library;

let lockd: Awaited<ReturnType<typeof openLockd>> | undefined;

function report(event: WriteEvent): void {
  process.send?.(event);
}

async function write({ key, field, ttlMs }: WriteRequest): Promise<void> {
  lockd ??= await openLockd({ store: process.argv[2] ?? "" });
  const lease = await lockd.acquire({ key, owner: field, ttlMs, waitMs: ttlMs });
  report({ kind: "granted", token: lease.fencingToken });
  const state = await lease.loadOr({ count: 0 });
  report({ kind: "read", count: state.count });
  await lease.save({ ...state, count: state.count + 1, [field]: lease.fencingToken });
  await lease.release();
}

process.on("disconnect", () => process.exit());
process.on("message", async (request: WriteRequest) => {
  try {
    await write(request);
    report({ kind: "committed" });
  } catch (error) {
    if (!(error instanceof LockdError)) throw error;
    report({ kind: "failed", code: error.code, message: error.message });
  }
});
