/** Which signals and failures stop a server, and which do not. */
import { once } from "node:events";
import { afterEach, expect, test } from "vitest";
import { call, RawConnection } from "../server/raw-http.ts";
import { until } from "../support/until.ts";
import { type RunningProcess, Sandbox } from "./sandbox.ts";

const sandboxes: Sandbox[] = [];

afterEach(() => {
  for (const sandbox of sandboxes.splice(0)) sandbox.remove();
});

async function running(
  words: readonly string[],
  env: object = {},
): Promise<RunningProcess & { readonly url: string }> {
  const sandbox = new Sandbox();
  sandboxes.push(sandbox);
  const options = { env: { LOCKD_LOG_MODE: "json", ...env } };
  const started = sandbox.start([...words, "--listen", "127.0.0.1:0"], options);
  await started.waitForStderr('"network":"tcp"');
  return { ...started, url: /"address":"(http:[^"]+)"/.exec(started.stderr())?.[1] ?? "" };
}

const serve = ["serve", "--store", "mem://", "--drain-grace", "0s"];

test.each([
  ["serve", serve],
  ["dev", ["dev", "--no-tui"]],
])("%s keeps running when the reader of its log has gone", async (_name, words) => {
  const { child, ended, url } = await running(words);
  for (const output of [child.stderr, child.stdout]) {
    output?.destroy();
    if (output !== null) await once(output, "close");
  }
  const body = JSON.stringify({ key: "k", owner: "w" });
  expect(await call(`${url}/v1/acquire`, { body })).toMatchObject({ status: 200 });
  // A decision is logged at every level that logs at all.
  const txn = JSON.stringify({ txn_id: "d3k2v0g0000000000000", state: "commit" });
  expect(await call(`${url}/v1/txn/decide`, { body: txn })).toMatchObject({ status: 200 });
  expect(await call(`${url}/healthz`)).toMatchObject({ status: 200 });
  expect(child.exitCode).toBeNull();
  child.kill("SIGTERM");
  expect((await ended).code).toBe(0);
});

test("two SIGTERMs in quick succession count as one, so the drain completes", async () => {
  // A busy machine may pull the two apart, and then they rightly count as two.
  await until(async () => {
    const { child, ended, url } = await running(["serve", "--store", "mem://", "--drain-grace=1s"]);
    const body = JSON.stringify({ key: "k", owner: "w" });
    expect(await call(`${url}/v1/acquire`, { body })).toMatchObject({ status: 200 });
    child.kill("SIGTERM");
    await new Promise((resolve) => setTimeout(resolve, 10));
    child.kill("SIGTERM");
    const { code, stderr } = await ended;
    return code === 0 && stderr.includes("shutdown.drain.complete");
  });
});

/** Causes an unhandled rejection whenever the process gets SIGUSR2. */
function strayFailure(made: string): { readonly NODE_OPTIONS: string } {
  const code = `process.on("SIGUSR2", () => void Promise.reject(${made}));`;
  const module = `import assert from "node:assert"; ${code}`;
  return { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(module)}` };
}

test("an unhandled rejection is logged with the requests it may belong to", async () => {
  const server = await running(serve, strayFailure('new Error("stray")'));
  const waiting = new RawConnection(server.url);
  waiting.say("GET /v1/x/events?key=k HTTP/1.1\r\nHost: x\r\nX-Correlation-Id: waiting\r\n\r\n");
  await waiting.until(/200 OK/);
  server.child.kill("SIGUSR2");
  await server.waitForStderr("rejection.unhandled");
  const line = server
    .stderr()
    .split("\n")
    .find((text) => text.includes("rejection.unhandled"));
  expect(JSON.parse(line ?? "")).toMatchObject({
    lvl: "error",
    error: expect.stringMatching(/^Error: stray\n/),
    requests: "GET /v1/x/events waiting",
  });
  expect((await call(`${server.url}/healthz`)).status).toBe(200);
  waiting.socket.destroy();
  server.child.kill("SIGTERM");
  expect((await server.ended).code).toBe(0);
});

test("a failed assertion stops the server, even as an unhandled rejection", async () => {
  const broken = 'new assert.AssertionError({ message: "broken" })';
  const server = await running(serve, strayFailure(broken));
  server.child.kill("SIGUSR2");
  expect((await server.ended).code).toBe(1);
});
