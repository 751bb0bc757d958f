/** Past releases read what `modify` has written, and their servers serve it. */
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient, type Lockd, openLockd } from "../../src/index.ts";
import { checkoutOf, releases } from "../support/releases.ts";
import { Sandbox } from "./sandbox.ts";

const count = (lockd: Lockd): Promise<number> => lockd.modify<number>("k", (n = 0) => n + 1);

test.each(releases)("on an encrypted store, before and with a server of %s", async (release) => {
  const program = [process.execPath, path.join(await checkoutOf(release), "bin/lockd.js")];
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  for (const kind of ["ca", "server"]) await sandbox.runProgram([...program, "auth", "new", kind]);
  const bundlePath = path.join(sandbox.directory, "config/server.pem");
  const store = sandbox.storeUrl;
  await using embedded = await openLockd({ store, bundlePath });
  expect([await count(embedded), await count(embedded)]).toEqual([1, 2]);

  const flags = ["--store", store, "--listen=127.0.0.1:0", "--disable-mtls", "--drain-grace=0s"];
  const server = sandbox.startProgram([...program, "serve", "--bundle", bundlePath, ...flags]);
  onTestFinished(async () => {
    server.child.kill();
    await server.ended;
  });
  await server.waitForStderr('"network":"unix"');
  const endpoints = /"address":"(http:[^"]+)"/.exec(server.stderr())?.[1] ?? "";
  await using overHttp = createClient({ endpoints, wire: "never" });
  await using overWebSocket = createClient({ endpoints, wire: "first" });
  const clients = [embedded, overHttp, overWebSocket];
  const results = await Promise.all([...clients, ...clients].map(count));
  expect(results.sort()).toEqual([3, 4, 5, 6, 7, 8]);
  expect((await overHttp.acquire("k")).fencingToken).toBe(9);
});
