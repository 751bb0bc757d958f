/** Commands against a server with mutual TLS, for a user with `default=rw` or less. */
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { tlsFront } from "../client/transports/http/tls-front.ts";
import { TestCa } from "../support/certificates.ts";
import { startRealServer } from "../support/real-server.ts";
import { Sandbox } from "./sandbox.ts";

const ca = await TestCa.make();
const bundle = await ca.server();
const server = await startRealServer({ tls: { server: bundle } });
const host = new URL(server.url).host;
const sandbox = new Sandbox();
const put = (name: string, { pem }: { pem: string }) =>
  writeFileSync(path.join(sandbox.directory, name), pem);
put("user.pem", await ca.client());
put("writer.pem", await ca.client({ default: "w" }));
put("reader.pem", await ca.client({ default: "r" }));
afterAll(async () => {
  await server.stop();
  sandbox.remove();
});

test("without a bundle the cause is named; one copied file is enough", async () => {
  const words = ["-s", host, "acquire", "first"];
  expect(await sandbox.run(words)).toMatchObject({
    code: 7,
    stderr: expect.stringContaining("no client bundle found; provide --bundle"),
  });
  mkdirSync(path.join(sandbox.directory, "copied"));
  put("copied/client.pem", await ca.client());
  expect(await sandbox.run(words, { env: { LOCKD_CONFIG_DIR: "copied" } })).toMatchObject({
    code: 0,
  });
});

test("a shell and the command of a run keep the bundle in another directory", async () => {
  const ended = await sandbox.runScript(`
    lockd -s ${host} -b user.pem run inner -- sh -ec 'cd /; lockd set /n=1 >/dev/null'
    eval "$(lockd -s ${host} -b user.pem acquire inner --owner me --ttl 10m)"
    cd /
    lockd check key inner --owner me >/dev/null
    lockd set /n++ >/dev/null
    lockd release --dry-run -o text | grep -q "would be committed: default:inner"
    lockd txn commit >/dev/null
    lockd txn commit --dry-run | grep -q "is decided already"
    eval "$(lockd acquire inner)"
    lockd get --type raw`);
  expect(ended).toMatchObject({ code: 0, stdout: '{"n":2}\n' });
  expect(ended.stderr).not.toContain("is over");
});

test.each(["check txn", "txn list"])("%s takes the bundle that its refusal names", async (text) => {
  put("tc-client.pem", await ca.tcClient());
  const words = [...text.split(" "), "-s", host, "--timeout", "30s", "-b"];
  const { stdout, stderr } = await sandbox.run([...words, "user.pem"]);
  expect(stdout + stderr).toContain("next: use --bundle with tc-client.pem");
  expect((await sandbox.run([...words, "tc-client.pem"])).code).toBe(0);
});

test("the dashboard takes a TC client bundle", async () => {
  put("tc-client.pem", await ca.tcClient());
  const shown = await sandbox.run(["tui", "--once", "-s", host, "-b", "tc-client.pem"]);
  expect(shown).toMatchObject({ code: 0, stdout: expect.stringContaining("Nothing is stuck") });
});

test("a worker that may not commit stops after its first message", async () => {
  await sandbox.run(["enqueue", "jobs", "x", "-s", host, "-b", "user.pem"]);
  const words = ["work", "jobs", "--transaction", "-s", host, "-b", "reader.pem", "--", "true"];
  expect((await sandbox.run(words)).code).toBe(7);
});

test("a run that may only write commits its messages, although its key is unchanged", async () => {
  const ran = await sandbox.runScript(`lockd run k -s ${host} -b writer.pem -- \
    sh -c 'lockd enqueue mails -d hi --txn-id "$LOCKD_CLIENT_TXN_ID"'`);
  expect(ran.code).toBe(0);
  const listed = await sandbox.run(["queue", "ls", "--json", "-s", host, "-b", "reader.pem"]);
  expect(listed.stdout).toContain('"mails"');
});

test("the dashboard shows a default client what a run has staged", async () => {
  const ran = await sandbox.runScript(`lockd run report --owner anna -s ${host} -b user.pem -- \
    sh -c 'lockd update -d 1 && lockd tui --once'`);
  expect(ran.stdout).toMatch(/pending +default\/report +anna/);
});

test("top ends when its certificate is revoked", async () => {
  const plain = await startRealServer({});
  const front = await tlsFront(bundle, plain.url);
  const top = sandbox.start(["top", "--refresh", "250ms", "-s", front.url, "-b", "user.pem"]);
  top.child.stdout?.once("data", () => front.revoke());
  expect(await top.ended).toMatchObject({ code: 7, stderr: expect.stringContaining("revoked") });
  await plain.stop();
});
