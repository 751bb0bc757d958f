/** Encryption at rest with the built program: a server, `kill -9`, backups and `lockd encrypt`. */
import { chmodSync } from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import {
  EncryptedPlace,
  expectFilled,
  filesWith,
  fill,
  marker,
  oldKey,
} from "../features/encryption/storage/encrypted-place.ts";
import { Sandbox } from "./sandbox.ts";

let sandbox: Sandbox;

beforeEach(() => {
  sandbox = new Sandbox();
});
afterEach(() => sandbox.remove());

async function serve(...words: readonly string[]) {
  const server = await sandbox.serve(["--disable-mtls", ...words]);
  const lockd = new HttpLockd({ endpoints: server.url });
  const kill = async (): Promise<void> => {
    await lockd.close();
    server.child.kill("SIGKILL");
    await server.ended;
  };
  onTestFinished(kill);
  return { ...server, lockd, kill };
}

test("a killed server leaves no plaintext, nor does a backup by a keyless client", async () => {
  const keys = new EncryptedPlace();
  const bundle = keys.bundle("old");
  chmodSync(bundle, 0o644);
  const server = await serve("--bundle", bundle, "--storage-encryption-snappy");
  expect(server.stderr()).toContain("bundle.readable");
  keys.bundle("rotated", "old.pem");
  server.child.kill("SIGHUP");
  await server.waitForStderr("storage.key.restart_needed");
  keys.bundle("old");
  await fill(server.lockd);
  const [found, backup, refused] = await Promise.all([
    sandbox.run(["query", `/text=${marker}`, "--refresh", "wait_for"]),
    sandbox.run(["backup", "one.backup"]),
    sandbox.run(["encrypt", "--bundle", keys.bundle("rotated")]),
  ]);
  expect(JSON.parse(found.stdout)).toEqual(["large", "small"]);
  expect(backup.stdout).toContain(`encrypted with storage key ${oldKey.id}`);
  expect(refused.stderr).toContain("stop it, then run `lockd encrypt` again");
  expect(refused.stderr).not.toContain("next:");
  await server.lockd.acquire({ key: "only-in-the-journal", owner: marker });
  await server.kill();
  expect(filesWith(sandbox.directory)).toEqual([]);

  const keyless = await sandbox.run(["status", "small"]);
  expect([keyless.code, keyless.stderr]).toEqual([2, expect.stringContaining(oldKey.id)]);
  await expectFilled((await serve("--bundle", bundle)).lockd);
  await sandbox.run(["restore", "one.backup", "--store", keys.url, "--bundle", bundle]);
  await keys.using({ bundle }, expectFilled);
});

test("a server warns about a plaintext store, which encrypt converts after a kill", async () => {
  const bundle = new EncryptedPlace().bundle("old");
  await sandbox.run(["status", "small"]);
  const server = await serve("--bundle", bundle);
  expect(server.stderr()).toContain("run `lockd encrypt`");
  await fill(server.lockd);
  await server.lockd.queries.flushIndex({ mode: "wait" });
  await server.kill();
  expect(filesWith(sandbox.directory).map((file) => path.extname(file))).toContain(".seg");
  const { code, stdout } = await sandbox.run(["encrypt"], { env: { LOCKD_BUNDLE: bundle } });
  expect([code, stdout]).toEqual([0, expect.stringContaining("3 large bodies")]);
  expect(filesWith(sandbox.directory)).toEqual([]);
  await expectFilled((await serve("--bundle", bundle)).lockd);
});

test("a server does not start with a bundle that lacks its storage key", async () => {
  const bundle = new EncryptedPlace().bundle("keyless");
  const words = [
    "serve",
    "--store",
    sandbox.storeUrl,
    "--listen",
    "127.0.0.1:0",
    "--bundle",
    bundle,
  ];
  const { code, stderr } = await sandbox.run(words);
  expect([code, stderr]).toEqual([2, expect.stringContaining("'lockd auth new server'")]);
});
