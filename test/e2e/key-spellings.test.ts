/** Commands find a key by any spelling under which it can be acquired. */
import { expect, onTestFinished, test } from "vitest";
import { type ProcessResult, Sandbox } from "./sandbox.ts";

async function run(script: string): Promise<ProcessResult> {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  return await sandbox.runScript(script);
}

test("a release does not list its own key among the others", async () => {
  const { code, stderr } = await run(`
    eval "$(lockd acquire Restore)"
    lockd set /n=1
    lockd release
  `);
  expect(stderr).not.toContain("also committed");
  expect(code).toBe(0);
});

test("nested commands find the keys of a run that have the namespace as a prefix", async () => {
  const { stdout, stderr, code } = await run(`
    lockd run -n orders orders/a --also orders/b -- sh -ec '
      lockd set -k orders/b /n=1 >/dev/null
      eval "$(lockd acquire orders/c -q)"
      lockd acquire c --no-wait >/dev/null'
    lockd get -n orders orders/b --public
  `);
  expect(code, stderr).toBe(0);
  expect(JSON.parse(stdout)).toEqual({ n: 1 });
  expect(stderr.match(/acquires the key "\w"/g)).toEqual(['acquires the key "a"']);
});
