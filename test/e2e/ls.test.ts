import { expect, onTestFinished, test } from "vitest";
import { createClient, openLockd } from "../../src/index.ts";
import { Sandbox } from "./sandbox.ts";

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

const lines = (keys: readonly string[]): string => keys.map((key) => `${key}\n`).join("");

test("ls prints the keys that have a state, as they can be passed on", async () => {
  const sandbox = newSandbox();
  const keys = ["-x", "a b/$c'\"\\", "users/1", "users/é", "users0"];
  await using lockd = await openLockd({ store: sandbox.storeUrl });
  for (const key of [...keys, "removed"]) await lockd.modify(key, () => 1);
  await lockd.modify("other", () => 1, { namespace: "n" });
  await lockd.withLease("removed", (lease) => lease.remove());
  await (await lockd.acquire("held", { ttlMs: 600_000 })).save(1);
  await lockd.enqueue("q", "x");
  const ls = (...words: string[]) => sandbox.run(["ls", ...words]);
  expect(await ls()).toEqual({ code: 0, stdout: lines(keys), stderr: "" });
  expect((await ls("Users/")).stdout).toBe("users/1\nusers/é\n");
  expect((await ls("--", "-")).stdout).toBe("-x\n");
  expect(JSON.parse((await ls("-n", "n", "--json")).stdout)).toEqual(["other"]);
  expect(await ls("none", "--json")).toEqual({ code: 0, stdout: "[]\n", stderr: "" });
  const note = expect.stringContaining('no key that begins with "none" has a state');
  expect(await ls("none")).toEqual({ code: 0, stdout: "", stderr: note });
  expect(await ls("")).toMatchObject({ code: 2, stdout: "" });
  // The store has an index now, which no server keeps up to date.
  await lockd.modify("new", () => 1);
  expect((await ls("n")).stdout).toBe("new\n");
});

test("ls ends quietly when its reader has had enough", async () => {
  const sandbox = newSandbox();
  await using lockd = await openLockd({ store: sandbox.storeUrl });
  // More than a pipe holds.
  const keys = Array.from({ length: 300 }, (_, at) => `${100 + at}`.padEnd(500, "x"));
  await Promise.all(keys.map((key) => lockd.modify(key, () => 1)));
  const result = await sandbox.runScript('(lockd ls; echo "exit $?" >&2) | head -1');
  expect(result).toEqual({ code: 0, stdout: lines(keys.slice(0, 1)), stderr: "exit 0\n" });
});

test("ls lists all keys of a server, over several pages", async () => {
  const server = await newSandbox().serve(["--disable-mtls", "--drain-grace=0s"]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await using lockd = createClient({ endpoints: server.url });
  const users = Array.from({ length: 1_001 }, (_, at) => `users/${1_000 + at}`);
  const save = (key: string) => lockd.withLease(key, (lease) => lease.save(1));
  await Promise.all(["a", ...users, "z"].map(save));
  const sandbox = newSandbox();
  const ls = (...words: string[]) => sandbox.run(["ls", "--server", server.url, ...words]);
  expect((await ls()).stdout).toBe(lines(["a", ...users, "z"]));
  expect((await ls("Users/")).stdout).toBe(lines(users));
  for (const prefix of ["user:1", "é/x", "users/1@"]) {
    expect(await ls(prefix), prefix).toMatchObject({ code: 0, stdout: "" });
  }
});
