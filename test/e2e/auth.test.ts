/** From an empty directory to a client on another machine, with the built program. */
import { copyFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

function newSandbox(): Sandbox {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return sandbox;
}

test("one command starts a server; a copied file and the printed command connect", async () => {
  const here = newSandbox();
  const there = newSandbox();
  const etc = path.join(here.directory, "etc");
  const store = `disk://${path.join(here.directory, "data")}`;
  const words = ["--bootstrap", etc, "--store", store, "--listen", "127.0.0.1:0"];
  const server = here.start([...words, "--drain-grace", "0s"], { env: { LOCKD_CONFIG_DIR: "" } });
  onTestFinished(() => void server.child.kill("SIGKILL"));
  await server.waitForStderr('"listening"');
  await until(() => server.stdout().includes("Back up"));
  const printed = /^ {2}lockd (.*) --bundle /m.exec(server.stdout())?.[1]?.split(" ") ?? [];
  copyFileSync(path.join(etc, "client.pem"), path.join(there.directory, "client.pem"));
  const bundle = ["--bundle", "client.pem"];
  expect(await there.run([...printed, ...bundle])).toMatchObject({ code: 0, stderr: "" });

  const url = printed.at(-1) ?? "";
  const acquired = await there.run(["acquire", "k", "--server", url, ...bundle]);
  expect(acquired.stdout).toContain("export LOCKD_CLIENT_LEASE=");
  const [remote, local] = await Promise.all([
    there.run(["doctor", "--server", url, ...bundle]),
    here.run(["doctor"], { env: { LOCKD_CONFIG_DIR: etc } }),
  ]);
  expect(remote.stdout).toMatch(/^ok +server version +https:/m);
  expect(local.stdout).toMatch(/^ok +encryption .*\nok +verify store/m);
  expect([remote.code, local.code]).toEqual([0, 0]);
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
});

test("a script issues, exports, trusts and revokes", async () => {
  const { code, stdout, stderr } = await newSandbox().runScript(`
    lockd auth new ca --cn eu
    lockd auth new server & lockd auth new tcclient --out tc.pem & wait
    cat config/ca.pem | lockd auth new client --ca-in /dev/stdin
    lockd tc ca-export --out eu.crt
    lockd tc trust add --ca eu.crt
    lockd tc trust remove --file "$(lockd tc trust list | cut -d' ' -f1)"
    lockd auth revoke client "$(lockd auth inspect client | sed -n 's/ *Serial: *//p')"
    lockd auth verify client
  `);
  expect(stdout).toMatch(/^removed .*\nbundle updated: /m);
  expect([code, stderr]).toEqual([11, expect.stringContaining("is revoked")]);
});
