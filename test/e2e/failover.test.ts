/** Two real servers on one store. */
import { expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

test.for([
  { kind: "a shared log", query: "?shared=1", signal: "SIGTERM" },
  { kind: "a local disk", query: "", signal: "SIGKILL" },
] as const)("on $kind the standby takes over after $signal", async ({ query, signal }, context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const store = sandbox.storeUrl + query;
  const serve = async (state: string) => {
    const words = ["--store", store, "--listen", "127.0.0.1:0", "--ha-lease-ttl", "10m"];
    const started = sandbox.start(["serve", ...words]);
    context.onTestFinished(async () => {
      started.child.kill("SIGKILL");
      await started.ended;
    });
    await Promise.all([started.waitForStderr(state), started.waitForStderr('"network":"tcp"')]);
    return { ...started, url: /"address":"(http:[^"]+)"/.exec(started.stderr())?.[1] ?? "" };
  };
  const first = await serve('"active":true');
  const second = await serve('"active":false');
  const both = ["-s", `${first.url},${second.url}`];
  expect((await sandbox.run(["acquire", "k", "--owner", "w", "--ttl", "20m", ...both])).code).toBe(
    0,
  );
  const { stdout } = await sandbox.run(["status", "--ha", ...both]);
  expect(stdout).toMatch(new RegExp(`${first.url} +active.*\n${second.url} +passive`));
  first.child.kill(signal);
  // A stopping owner hands over first, and serves calls until it exits.
  await Promise.all([second.waitForStderr('"active":true'), first.ended]);
  expect((await sandbox.run(["status", "k", ...both])).stdout).toContain("HELD by w");
  const after = await sandbox.run(["status", "--ha", "--json", ...both]);
  expect(JSON.parse(after.stdout)).toMatchObject([
    { endpoint: first.url, error: expect.any(String) },
    { endpoint: second.url, active: true, changes: 1 },
  ]);
});
