/** The built server with a bundle at its default path, and what SIGHUP does. */
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { credentialsIn } from "../../src/security/client-credentials.ts";
import { call } from "../server/raw-http.ts";
import { Http2Client, presenting } from "../server/tls-clients.ts";
import { TestCa } from "../support/certificates.ts";
import { Sandbox } from "./sandbox.ts";

const [ca, otherCa] = await Promise.all([TestCa.make(), TestCa.make()]);

async function running(words: readonly string[]) {
  const sandbox = new Sandbox();
  const write = (name: string, content: string): void => {
    const file = path.join(sandbox.directory, "config", name);
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, content);
  };
  write("server.pem", (await ca.server()).pem);
  const env = { LOCKD_LOG_MODE: "json", LOCKD_STORE: "mem://", LOCKD_DRAIN_GRACE: "0s" };
  const started = sandbox.start([...words, "--listen", "127.0.0.1:0"], { env });
  onTestFinished(async () => {
    started.child.kill("SIGKILL");
    await started.ended;
    sandbox.remove();
  });
  await started.waitForStderr('"network":"tcp"');
  return { ...started, write, url: /"address":"(http[^"]+)"/.exec(started.stderr())?.[1] ?? "" };
}

test("SIGHUP applies a revocation and a newly trusted CA", async () => {
  const { url, write, child, waitForStderr, ended } = await running(["serve"]);
  const [user, guest] = await Promise.all([ca.client(), otherCa.client()]);
  const asGuest = () => new Http2Client(url, { ...presenting(guest), rejectUnauthorized: false });
  const own = new Http2Client(url, presenting(user));
  expect((await own.ask("/v1/acquire", { key: "k", owner: "w" })).status).toBe(200);
  await asGuest().closed();
  write("server.pem", (await ca.server({ denylist: [user.serial] })).pem);
  write("tc-trust.d/other.pem", String(otherCa.issued.certificate));
  child.kill("SIGHUP");
  await Promise.all([own.closed(), waitForStderr(`mtls: certificate ${user.serial} revoked`)]);
  expect((await asGuest().ask("/healthz")).status).toBe(200);
  child.kill("SIGTERM");
  const { code, stderr } = await ended;
  expect([code, stderr.includes("force_close")]).toEqual([0, false]);
});

test.for([
  { httpLibrary: "node", wire: "never" },
  { httpLibrary: "undici", wire: "never" },
  { httpLibrary: "undici", wire: "first" },
] as const)("a busy client connects although session tickets wait unread: %j", async (how) => {
  const { url } = await running(["serve"]);
  const credentials = credentialsIn((await ca.client()).pem, "my.pem");
  const lockd = new HttpLockd({ endpoints: url, credentials, failureRetries: 0, ...how });
  // In every turn of the event loop, the server has time to answer before anything else runs.
  const work = (): void => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    busy = setImmediate(work);
  };
  let busy = setImmediate(work);
  onTestFinished(async () => {
    clearImmediate(busy);
    await lockd.close();
  });
  const request = { key: "k", owner: "w", ttlSeconds: 600, blockSeconds: -1 };
  expect(await lockd.acquire(request)).toMatchObject({ fencingToken: 1 });
});

test("a server without TLS lives through SIGHUP", async () => {
  const { url, child, waitForStderr } = await running(["serve", "--disable-mtls"]);
  child.kill("SIGHUP");
  await waitForStderr("mtls.reload.skipped");
  expect((await call(`${url}/healthz`)).status).toBe(200);
});

test("the development server stays plain, and ends at SIGHUP", async () => {
  const { url, child, ended } = await running(["dev", "--no-tui"]);
  expect((await call(`${url}/healthz`)).status).toBe(200);
  child.kill("SIGHUP");
  await ended;
  expect(child.signalCode).toBe("SIGHUP");
});
