/** Files that lockd would otherwise misread, or ignore without a word. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { loadConfig } from "../../../src/cli/connection/config-file.ts";
import { compactInput } from "../../../src/cli/state/state-format.ts";
import { readMutations } from "../../../src/features/query/cli/mutations.ts";
import { readAll } from "../../../src/platform/bytes/chunks.ts";

const directory = mkdtempSync(path.join(tmpdir(), "lockd-files-"));
afterAll(() => rmSync(directory, { recursive: true }));

function saved(name: string, text: string): string {
  const file = path.join(directory, name);
  writeFileSync(file, text);
  return file;
}

test.each(["\n", "\r\n", "\r"])("lines of mutations may end in %j", async (end) => {
  const file = saved("mutations", `/a=1${end}/b=2${end}`);
  expect((await readMutations([], { file }, "refuse")).mutations).toHaveLength(2);
});

test("a .env file given as the config file is explained", async () => {
  const file = saved("my.env", "\ufeff# shop\r\nexport LOCKD_STORE=mem://\r\n");
  await expect(loadConfig(file, {})).rejects.toThrow(`set -a; . ${file}; set +a`);
});

test("a file given as --data is explained", async () => {
  const file = saved("state.json", "{}");
  await expect(readAll(compactInput(Buffer.from(`@${file}`), "json", "--data"))).rejects.toThrow(
    `write -f ${file}`,
  );
});
