/** A container with a read-only root may have no temporary directory. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
// Below a file not even root can write.
writeFileSync(path.join(sandbox.directory, "file"), "");
const env = { ...sandbox.pathEnv(), TMPDIR: path.join(sandbox.directory, "file/tmp") };
afterAll(() => sandbox.remove());

test.concurrent.for([
  "work jobs --no-wait -- true",
  "dequeue jobs --no-wait",
  "run outer -- lockd acquire inner",
])("lockd %s says what to set", async (line, { expect }) => {
  const { code, stderr } = await sandbox.run(line.split(" "), { env });
  expect(stderr).toMatch(/file_unwritable: .*set TMPDIR to a writable directory/);
  expect(code).toBe(1);
});
