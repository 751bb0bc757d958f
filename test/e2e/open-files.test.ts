import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

test("a checkpointer that lacks descriptors at any step of its start can be tried again", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const program = path.join(import.meta.dirname, "open-files-program.ts");
  const { code, stdout, stderr } = await sandbox.runScript(
    `ulimit -n 256; "${process.execPath}" "${program}" "$PWD/lockd.db"`,
  );
  expect(code, stderr).toBe(0);
  expect(stdout).toMatch(/^failures:\n(full: .*EMFILE.*\n)+$/);
  expect(stdout).toMatch(/worker failed.*unable to open database/s);
});
