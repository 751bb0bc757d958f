import { expect, test } from "vitest";
import { settled } from "../support/manual-clock.ts";
import { testEngine } from "../support/test-engine.ts";

test("the waiting acquires of one certificate leave room for another's", async () => {
  const { engine } = testEngine();
  const acquire = (key: string, identity: string) =>
    engine.acquire({ key, owner: "w", blockSeconds: 0 }, { caller: { identity, require() {} } });
  for (const key of ["k0", "k1", "k2", "k3"]) await acquire(key, "holder");
  for (let count = 0; count < 37_500; count += 1) void acquire(`k${count % 4}`, "a");
  await settled();
  await expect(acquire("k0", "a")).rejects.toMatchObject({ code: "overloaded" });
  void acquire("k0", "b");
  await settled();
  expect(await engine.status({ key: "k0" })).toMatchObject({ waiters: 37_500 / 4 + 1 });
});
