/** A waiting acquire moves to a new engine when its log ends, whatever it was writing. */

import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { LocalLockd } from "../../../../src/embedded/local-lockd.ts";
import { StoreFailure } from "../../../../src/ports/store.ts";
import { MemoryBlobs } from "../../../support/memory-blobs.ts";

test("a grant that lands before the bucket denies access has an unknown outcome", async () => {
  const blobs = new MemoryBlobs(Date.now);
  const lockd = new LocalLockd({ store: "aws://never-asked", log: { ports: { blobs } } });
  await lockd.open();
  const create = blobs.create.bind(blobs);
  vi.spyOn(blobs, "create").mockImplementationOnce(async (name, body) => {
    await create(name, body);
    // Meanwhile the acquire begins to check whether its route still holds.
    await sleep(1_500);
    for (const method of ["create", "get", "list"] as const) {
      vi.spyOn(blobs, method).mockRejectedValue(new StoreFailure("failed", "access is denied"));
    }
    return { made: false, why: "the response was lost" };
  });
  const acquiring = lockd.acquire({ key: "k", owner: "anna", ttlSeconds: 600, blockSeconds: 0 });
  await expect(acquiring).rejects.toMatchObject({ outcomeUnknown: true });
  vi.restoreAllMocks();
  expect(await lockd.status({ key: "k" })).toMatchObject({ owner: "anna" });
  await lockd.close();
});
