/**
 * The transactions of docs/guides/queues.md and docs/guides/run.md run, and do what the pages say.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { recipe } from "./recipe.ts";

let sandbox: Sandbox;
beforeAll(() => {
  sandbox = new Sandbox();
});
afterAll(() => sandbox.remove());

test("run: two keys are changed and the mail is sent", async () => {
  const { code, stdout } = await sandbox.runScript(recipe("guides/run.md", "Commit and rollback"));
  expect([code, stdout]).toEqual([0, expect.stringMatching(/your parcel is on its way$/)]);
  expect((await sandbox.run(["get", "stock/tea", "--public", "-q"])).stdout).toContain('"sold": 1');
  expect((await sandbox.run(["get", "orders/7", "--public", "-q"])).stdout).toContain("true");
});

test("work: the key is changed and the parcel sent", async () => {
  const { code, stdout } = await sandbox.runScript(recipe("guides/queues.md", "Exactly once"));
  expect(code).toBe(0);
  expect(stdout).toMatch(/"wrapped": 1[\s\S]*tea, wrapped$/);
  expect((await sandbox.run(["queue", "ls", "--json"])).stdout).toBe("[]\n");
});

test("work: a command that hangs becomes a dead letter", async () => {
  const { code, stdout } = await sandbox.runScript(
    recipe("guides/queues.md", "Commands that hang"),
  );
  expect([code, stdout]).toEqual([0, expect.stringContaining("longer than its limit of 1s")]);
});

test("work: a dead letter shows what its command wrote to stderr", async () => {
  const { stderr } = await sandbox.runScript(recipe("guides/queues.md", "Why a command failed"));
  expect(stderr).toMatch(/last error:\n {2}detail: exit status 1\n {2}stderr: cat: .*missing\.csv/);
});
