/** Two real servers on one store. */
import { expect, test } from "vitest";
import { Place } from "./lockd-process.ts";

test.for([
  { kind: "a shared log", query: "?shared=1", signal: "SIGTERM" },
  { kind: "a local disk", query: "", signal: "SIGKILL" },
] as const)("on $kind the standby takes over after $signal", async ({ query, signal }, context) => {
  const place = new Place();
  context.onTestFinished(() => place.remove());
  const store = place.storeUrl + query;
  const serve = async (state: string) => {
    const words = ["--store", store, "--listen", "127.0.0.1:0", "--ha-lease-ttl", "10m"];
    const started = place.start(["serve", ...words]);
    context.onTestFinished(async () => {
      started.child.kill("SIGKILL");
      await started.ended;
    });
    await Promise.all([started.says(state), started.says('"network":"tcp"')]);
    return { ...started, url: /"address":"(http:[^"]+)"/.exec(started.stderr())?.[1] ?? "" };
  };
  const first = await serve('"active":true');
  const second = await serve('"active":false');
  const both = ["-s", `${first.url},${second.url}`];
  expect((await place.run(["acquire", "k", "--owner", "w", "--ttl", "20m", ...both])).code).toBe(0);
  const { stdout } = await place.run(["status", "--ha", ...both]);
  expect(stdout).toMatch(new RegExp(`${first.url} +active.*\n${second.url} +passive`));
  first.child.kill(signal);
  // A stopped owner hands over first, and answers until it has ended.
  await Promise.all([second.says('"active":true'), first.ended]);
  expect((await place.run(["status", "k", ...both])).stdout).toContain("HELD by w");
  const after = await place.run(["status", "--ha", "--json", ...both]);
  expect(JSON.parse(after.stdout)).toMatchObject([
    { endpoint: first.url, error: expect.any(String) },
    { endpoint: second.url, active: true, changes: 1 },
  ]);
});
