/** Users without a usable home directory, and several users on one store. */

import { chmodSync, chownSync, mkdirSync, readdirSync, statSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

/** A user id without a passwd entry. */
const nobody = 54_321;

test("a user without a passwd entry and without HOME needs only a store", async ({ skip }) => {
  skip(process.getuid?.() !== 0 || process.platform !== "linux", "needs root on Linux");
  const own = path.join(sandbox.directory, "own");
  mkdirSync(own);
  chownSync(own, nobody, nobody);
  chmodSync(sandbox.directory, 0o755);
  const as = ["env", "-u", "HOME", "setpriv", "--clear-groups"];
  const user = ["--reuid", `${nobody}`, "--regid", `${nobody}`];
  const env = { LOCKD_CONFIG_DIR: "", XDG_CACHE_HOME: "", TMPDIR: own };
  const enqueue = ["enqueue", "jobs", "-d", "x"];
  const given = [...enqueue, "--store", `disk://${own}/store`];
  const sent = await sandbox.startAs([...as, ...user], given, { env }).ended;
  expect([sent.code, sent.stderr]).toEqual([0, ""]);
  const without = await sandbox.startAs([...as, ...user], enqueue, { env }).ended;
  expect([without.code, without.stderr]).toEqual([2, expect.stringContaining("set HOME")]);
});

test("root with a user's HOME leaves nothing of its own, and others are told whose it is", async ({
  skip,
}) => {
  skip(process.getuid?.() !== 0 || process.platform !== "linux", "needs root on Linux");
  const home = path.join(sandbox.directory, "home");
  mkdirSync(home);
  chownSync(home, nobody, nobody);
  chmodSync(sandbox.directory, 0o755);
  const env = { HOME: home, LOCKD_CONFIG_DIR: "", XDG_CACHE_HOME: "" };
  expect((await sandbox.run(["query", "/a=1"], { env })).code).toBe(0);
  const other = ["setpriv", "--clear-groups", "--reuid", "54322", "--regid", "54322"];
  const refused = await sandbox.startAs(other, ["status", "k"], { env }).ended;
  expect(refused.stderr).toMatch(/belongs to user id 54321 .* you are 54322/);
  const add = ["context", "add", "x", "--store", "disk://~/x"];
  expect((await sandbox.run(add, { env })).code).toBe(0);
  const names = readdirSync(home, { recursive: true, encoding: "utf8" });
  expect(names).toContain(".lockd/store/index/1.db-v2");
  expect(names.filter((name) => statSync(path.join(home, name)).uid !== nobody)).toEqual([]);
});

test("only a default store in a missing home gets a note", async () => {
  const HOME = path.join(sandbox.directory, "missing");
  const env = { HOME, LOCKD_CONFIG_DIR: "", XDG_CACHE_HOME: "" };
  const enqueue = ["enqueue", "jobs", "-d", "x"];
  const asked = await sandbox.run([...enqueue, "--store", `disk://${HOME}-not`], { env });
  const made = await sandbox.run(enqueue, { env });
  expect([asked.stderr, made.stderr]).toEqual(["", expect.stringContaining("is a new store")]);
});

test("a server's socket is open to the group of its store, however long its path", async () => {
  const store = path.join(
    sandbox.directory,
    "shared".repeat(process.platform === "linux" ? 20 : 1),
  );
  mkdirSync(store);
  chmodSync(store, 0o2770);
  const url = ["--store", `disk://${store}`];
  const server = sandbox.start(["serve", ...url, "--listen", "127.0.0.1:0"]);
  await until(() => (statSync(path.join(store, "lockd.sock")).mode & 0o777) === 0o660);
  const sent = await sandbox.run(["enqueue", "jobs", "-d", "x", ...url]);
  expect([sent.code, sent.stderr]).toEqual([0, ""]);
  server.child.kill("SIGTERM");
  await server.ended;
  expect(readdirSync(store)).not.toContain("lockd.sock");
});
