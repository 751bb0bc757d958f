/** What `lockd release` finds out beforehand, from a server that tells less than ours. */
import { expect, test } from "vitest";
import { previewRelease } from "../../src/cli/lease/release.ts";
import { addressOf } from "../conformance/lockd-suite.ts";
import { ProbedLockd } from "../support/probed-lockd.ts";
import { testEngine } from "../support/test-engine.ts";

test("without a token in the status, the lease id says whether it is held", async () => {
  const { engine } = testEngine();
  const lease = addressOf(await engine.acquire({ key: "k", owner: "w" }));
  const lockd = new ProbedLockd(engine);
  lockd.status = async (request) => ({
    ...(await engine.status(request)),
    fencingToken: 0,
    txnId: undefined,
  });
  expect(await previewRelease(lockd, lease, {})).toMatchObject({ held: true });
  expect(await previewRelease(lockd, { ...lease, leaseId: "other" }, {})).toMatchObject({
    held: false,
  });
});
