/** The index's thread, in programs that have flags and preloads of their own. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { storeDirectory } from "../../../embedded/local-fixture.ts";

const program = path.join(import.meta.dirname, "querying-process.ts");
const counts = [1, 2, 3, 4, 5];
const moduleOf = (code: string) => `data:text/javascript,${encodeURIComponent(code)}`;
const preload = (inThread: string) =>
  `--import=${moduleOf(`import t from "node:worker_threads"; if (!t.isMainThread) ${inThread}`)}`;

async function printed(words: string[], env = {}): Promise<unknown> {
  const options = { env: { ...process.env, ...env } };
  return JSON.parse((await promisify(execFile)(process.execPath, words, options)).stdout);
}

test("a preload among the program's flags does not run in the thread", async () => {
  const flag = preload('process.getBuiltinModule("fs").writeSync(1, "preloaded")');
  expect(await printed([flag, program, await storeDirectory()])).toEqual({ counts, threads: 1 });
});

test("a thread that cannot start is tried once, and no query fails", async () => {
  const env = { NODE_OPTIONS: preload("process.exit(1)") };
  expect(await printed([program, await storeDirectory()], env)).toEqual({ counts, threads: 1 });
});

test("a thread that dies later is replaced once", async () => {
  expect(await printed([program, await storeDirectory(), "ends"])).toEqual({ counts, threads: 2 });
});

test("a thread has the program's permissions, and no more", async () => {
  const source = new URL("../../../../src/storage/common/worker-thread.ts", import.meta.url);
  const thread = moduleOf(
    'console.log(["fs.read", "fs.write"].map((scope) => process.permission.has(scope)))',
  );
  const code = `import { openThread } from "${source}";
    openThread(new URL("${thread}"), { heapMegabytes: 64 }, () => {})`;
  const flags = ["--permission", "--allow-fs-read", "*", "--allow-worker", "--input-type=module"];
  expect(await printed([...flags, "-e", code], { FORCE_COLOR: "0" })).toEqual([true, false]);
});

test.each(["--no-warnings", "--disable-warning=Noise"])(
  "%s silences a thread too",
  async (flag) => {
    const source = new URL("../../../../src/storage/common/worker-thread.ts", import.meta.url);
    const thread = moduleOf('process.emitWarning("loud", "Noise"); console.log("ran")');
    const code = `import { openThread } from "${source}";
    openThread(new URL("${thread}"), { heapMegabytes: 64 }, () => {})`;
    const words = [flag, "--input-type=module", "-e", code];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, words);
    expect(stdout).toBe("ran\n");
    expect(stderr).not.toContain("Noise");
  },
);
