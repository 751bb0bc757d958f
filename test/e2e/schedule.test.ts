/** The commands for repeating jobs, with real processes. */
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

test("a schedule is added, listed and removed; a wrong one is not stored", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const add = (name: string, cron: string) =>
    sandbox.run(["schedule", "add", name, cron, "-q", "reports", "--tz", "Europe/Berlin", "go"]);
  const list = async () => JSON.parse((await sandbox.run(["schedule", "ls", "--json"])).stdout);

  expect((await add("nightly", "0 3 * * *")).stdout).toMatch(/^schedule=nightly outcome=created /);
  expect(await add("wrong", "0 25 * * *")).toMatchObject({
    code: 12,
    stderr: expect.stringContaining("hour"),
  });
  expect(await list()).toMatchObject([{ name: "nightly", queue: "reports", payload: "go" }]);
  expect((await sandbox.run(["schedule", "rm", "nightly"])).stdout).toBe("removed=true\n");
  expect(await list()).toEqual([]);
});
