/** Users without a usable home directory. */
import { chmodSync, chownSync, mkdirSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { Place } from "./lockd-process.ts";

const place = new Place();
afterAll(() => place.remove());

/** A user id without a passwd entry. */
const nobody = 54_321;

test("a user without a passwd entry and without HOME needs only a store", async ({ skip }) => {
  skip(process.getuid?.() !== 0 || process.platform !== "linux", "needs root on Linux");
  const own = path.join(place.directory, "own");
  mkdirSync(own);
  chownSync(own, nobody, nobody);
  chmodSync(place.directory, 0o755);
  const as = ["env", "-u", "HOME", "setpriv", "--clear-groups"];
  const user = ["--reuid", `${nobody}`, "--regid", `${nobody}`];
  const env = { LOCKD_CONFIG_DIR: "", XDG_CACHE_HOME: "", TMPDIR: own };
  const enqueue = ["enqueue", "jobs", "-d", "x"];
  const given = [...enqueue, "--store", `disk://${own}/store`];
  const sent = await place.startAs([...as, ...user], given, { env }).ended;
  expect([sent.code, sent.stderr]).toEqual([0, ""]);
  const without = await place.startAs([...as, ...user], enqueue, { env }).ended;
  expect([without.code, without.stderr]).toEqual([2, expect.stringContaining("set HOME")]);
});
