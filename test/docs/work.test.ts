/**
 * The recipes for `lockd work` and for a run's transaction do what their pages say.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { Sandbox } from "../e2e/sandbox.ts";
import { pages } from "./pages.ts";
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

test("work: the cron recipe for a queue with a rate does every job", async () => {
  const page = pages().get("docs/reference/queues.md") ?? "";
  const [, command] = /^\| cron, .*rate.*? \| `(.*?)`/m.exec(page) ?? [];
  const { code, stdout, stderr } = await sandbox.runScript(`
    printf '#!/bin/sh\\ncat\\n' >handle.sh; chmod +x handle.sh
    for job in a b c d; do lockd enqueue jobs -d $job >&2; done
    lockd queue set jobs --rate 100/m >&2
    ${command}`);
  expect([code, stdout], stderr).toEqual([0, "abcd"]);
});
