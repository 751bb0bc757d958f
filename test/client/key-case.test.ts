import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { openLockd } from "../../src/index.ts";

let lockd: Awaited<ReturnType<typeof openLockd>>;
let warnings: string[];

beforeEach(async () => {
  lockd = await openLockd({ store: "mem://" });
  warnings = [];
  vi.spyOn(process, "emitWarning").mockImplementation((text) => void warnings.push(String(text)));
});

afterEach(async () => {
  vi.restoreAllMocks();
  await lockd.close();
});

const keys = ["Ab", "aB", "ab"];

/** The number of leases that a transaction takes for the three spellings. */
function leaseCount(): Promise<number> {
  return lockd.transaction(async (tx) => {
    const held = [...(await tx.acquireAll(keys)), await tx.acquire("aB")];
    for (const one of held) await one.save({ key: one.key });
    return new Set(held).size;
  });
}

test("a folding namespace gives a transaction one lease for all spellings, and warns", async () => {
  expect(await leaseCount()).toBe(1);
  await lockd.withLease("Other", () => {});
  expect(warnings).toEqual([expect.stringContaining("lockd namespace set keys exact")]);
});

test("an exact namespace gives it one for each, without a warning", async () => {
  await lockd.updateNamespaceConfig({ keys: "exact" });
  expect(await leaseCount()).toBe(3);
  for (const key of keys) expect(await lockd.load(key)).toEqual({ key });
  expect(warnings).toEqual([]);
});

test("a commit releases an unchanged key that was spelled with capitals", async () => {
  await lockd.transaction(async (tx) => {
    await tx.acquire("Only/Read");
    await (await tx.acquire("changed")).save({});
  });
  await expect(lockd.withLease("only/read", { waitMs: "none" }, () => "free")).resolves.toBe(
    "free",
  );
});
