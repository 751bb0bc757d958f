/** A program that keeps its store open sees at once what commands in other processes commit. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openLockd } from "../../src/index.ts";
import { checkoutOf, currentAndLast } from "../support/releases.ts";

test.each(currentAndLast)("commands of %s write between two reads", async (release) => {
  const checkout = await checkoutOf(release);
  const top = mkdtempSync(path.join(tmpdir(), "lockd-cached-"));
  const store = `disk://${top}/store`;
  const lockd = await openLockd({ store });
  onTestFinished(async () => {
    await lockd.close();
    rmSync(top, { recursive: true, force: true });
  });
  // Synchronous, so that nothing but the validation can tell this process of the write.
  const command = (words: string[], variables = {}) =>
    execFileSync(process.execPath, [path.join(checkout, "bin/lockd.js"), ...words], {
      env: { PATH: process.env.PATH, HOME: top, LOCKD_STORE: store, ...variables },
      stdio: "pipe",
    });
  await lockd.withLease("k", (lease) => lease.save({ n: 1 }));
  const seen = await lockd.withLease("k", (lease) => {
    command(["set", "-k", "k", "--lease", lease.leaseId, "/n++"], {
      LOCKD_CLIENT_TXN_ID: lease.txnId,
      LOCKD_CLIENT_FENCING_TOKEN: String(lease.fencingToken),
    });
    return lease.load();
  });
  expect(seen).toEqual({ n: 2 });
  expect(await lockd.load("k")).toEqual({ n: 2 });
  command(["acquire", "k", "--ttl", "10m"]);
  expect(await lockd.tryWithLease("k", () => {})).toMatchObject({ acquired: false });
});
