/** The way out that a failure names must be one that helps. */
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { failure, LockdTimeoutError } from "../../../src/api/errors.ts";
import { healthOf } from "../../../src/api/server-health.ts";
import { failureReport } from "../../../src/cli/output/failure-report.ts";
import { emptyBackupText } from "../../../src/features/backup/client/backup-files.ts";
import { cacheFullError } from "../../../src/features/shared-log/storage/log/cache/cache-layout.ts";
import { StoreFailure } from "../../../src/ports/store.ts";
import { TestCa } from "../../support/certificates.ts";
import { startRealServer } from "../../support/real-server.ts";
import { testEngine } from "../../support/test-engine.ts";
import { at, run, useAuthPlace } from "../auth/auth-sandbox.ts";

const ca = await TestCa.make();
const server = await startRealServer({ tls: { server: await ca.server() } });
afterAll(() => server.stop());

useAuthPlace();
beforeEach(() => void mkdirSync(at("")));

async function holding(...claims: Parameters<TestCa["client"]>): Promise<string[]> {
  writeFileSync(at("client.pem"), (await ca.client(...claims)).pem);
  return ["-s", server.url];
}

test("a client without rights on all namespaces is shown the flags that grant them", async () => {
  const { code, stderr } = await run("txn:list", ...(await holding()));
  expect([code, stderr]).toEqual([7, expect.stringMatching(/next: .*--read-all/)]);
});

test("inspecting is advised for a damaged bundle, not for a missing one", async () => {
  const next = async () => (await run("status", "k", "-s", server.url, "-b", at("b.pem"))).stderr;
  expect(await next()).toContain("next: check the path");
  writeFileSync(at("b.pem"), "junk");
  expect(await next()).toContain("auth inspect");
});

test("a missing CA may lie elsewhere", async () => {
  const { stderr } = await run("auth:new:client");
  expect(stderr).toMatch(/run 'lockd auth new ca' first.*LOCKD_CONFIG_DIR.*--ca-in/);
});

test.each([
  ["client", /that has ca\.pem.*tc invite --client NAME.*lockd connect TOKEN' here\n$/],
  ["server", /that has ca\.pem, issue it there with --force --out FILE and copy it back\n$/],
])("a %s bundle is renewed where the CA is", async (kind, advice) => {
  const { code } = await run(`auth:new:${kind}`, "--force");
  writeFileSync(at(`${kind}.pem`), (await ca.client()).pem);
  const refused = await run(`auth:new:${kind}`, "--force");
  expect(refused).toMatchObject({ code, stderr: expect.stringMatching(advice) });
  const mistyped = await run(`auth:new:${kind}`, "--force", "--ca-in", at("typo.pem"));
  expect(mistyped.stderr).toContain("next: check the path");
});

test("an empty backup points to the store", () => {
  const { text } = failureReport(failure("not_found", emptyBackupText));
  expect(text).toMatch(/next: check that this is the right store.*restore the last backup/);
});

test.each(["https", "http"])(
  "doctor would not start an %s server that hangs up",
  async (scheme) => {
    const closing = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    onTestFinished(() => void closing.close());
    await once(closing, "listening");
    await holding();
    const url = `${scheme}://127.0.0.1:${(closing.address() as AddressInfo).port}`;
    const { stdout } = await run("doctor", "-s", url, "--retries", "-1");
    expect(stdout).toContain("if it blocks this address, stop");
  },
);

test("the probe of a server uses a namespace that it may read, or is UNKNOWN", async () => {
  const codeOf = async (...words: string[]) => (await run("check:server", ...words)).code;
  const orders = await holding({ orders: "r" });
  expect([await codeOf(...orders), await codeOf(...orders, "--write")]).toEqual([0, 0]);
  expect(await codeOf(...orders, "-n", "other")).toBe(3);
  expect(await codeOf(...(await holding({ ALL: "r", inbox: "w" })))).toBe(0);
  expect(await codeOf(...(await holding({ orders: "w" })))).toBe(3);
});

test("a change that has timed out may have been carried out", () => {
  const error = new LockdTimeoutError("timeout", "no response", { outcomeUnknown: true });
  expect(failureReport(error).text).toContain("next: this request may have been carried out");
});

test("an ack that is repeated is told that the first may have succeeded", async () => {
  const { engine } = testEngine();
  await engine.queues.enqueue({ queue: "jobs" }, Buffer.from("a"));
  const [first] = await engine.queues.dequeue({ queue: "jobs", owner: "web-7" });
  const delivery = { ...first };
  await engine.queues.ack(delivery);
  const error = await engine.queues.ack(delivery).catch((thrown: unknown) => thrown);
  expect(failureReport(error).text).toContain("next: the message was acknowledged already");
  await engine.close();
});

test.for([
  ["EMFILE", /limit on open files \(ulimit/, /purge|space|disk/],
  ["ENFILE", /limit on open files \(sysctl/, /purge|space|disk/],
  ["ENOSPC", /purge/, /open files/],
] as const)("a command and a health check name the cure for %s", ([errno, cure, wrong]) => {
  const cause = new StoreFailure("full", `/store/journal: ${errno}: open`);
  for (const { message: detail } of [cause, cacheFullError(cause)]) {
    const storeFault = { code: "store_full", detail, needsRestart: false };
    const problems = JSON.stringify(healthOf({ ha: { storeFault } }).problems);
    for (const text of [problems, failureReport(failure("store_full", detail)).text]) {
      expect(text).toMatch(cure);
      expect(text).not.toMatch(wrong);
    }
  }
});
