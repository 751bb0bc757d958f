/** The library with keys that begin with the name of their namespace. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { lockOrderName } from "../../src/api/names.ts";
import { openLockd } from "../../src/index.ts";

let lockd: Awaited<ReturnType<typeof openLockd>>;
let warnings: string[];

beforeEach(async () => {
  lockd = await openLockd({ store: "mem://", namespace: "orders" });
  warnings = [];
  vi.spyOn(process, "emitWarning").mockImplementation((text) => void warnings.push(String(text)));
});

afterEach(async () => {
  vi.restoreAllMocks();
  await lockd.close();
});

test("load finds what withLease saved, and the client warns once", async () => {
  for (const key of ["orders/7", `orders/${"k".repeat(512)}`]) {
    await lockd.withLease(key, (lease) => lease.save({ key }));
    expect(await lockd.load(key)).toEqual({ key });
  }
  expect(warnings).toEqual([expect.stringContaining('"orders/7" acquires the key "7"')]);
});

test("a transaction has one lease for each key that an acquire would take", async () => {
  const keys = await lockd.transaction(
    async (tx) => {
      const held = [];
      for (const key of ["/orders/7", "orders/7", "7", "orders/orders/7"]) {
        held.push(await tx.acquire(key));
      }
      return held.map(({ key }) => key);
    },
    { waitMs: "none" },
  );
  expect(keys).toEqual(["/orders/7", "7", "7", "/orders/7"]);
});

test("keys are taken in the order of their spellings, as released clients take them", () => {
  const [first = "", second = ""] = ["customers/1", "orders/7"].map((key) =>
    lockOrderName({ namespace: "orders", key }),
  );
  expect(first < second).toBe(true);
});
