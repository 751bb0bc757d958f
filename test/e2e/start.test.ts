/** What the built program loads of Node.js at start-up. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { afterAll, expect, test } from "vitest";
import { Sandbox } from "./sandbox.ts";

const sandbox = new Sandbox();
afterAll(() => sandbox.remove());

const listing = path.join(sandbox.directory, "listing.cjs");
writeFileSync(
  listing,
  `const before = new Set(process.moduleLoadList);
  process.on("exit", () => {
    const names = process.moduleLoadList.filter((name) => !before.has(name));
    process._rawDebug("LOADED " + JSON.stringify(names.map((name) => name.split(" ").at(-1))));
  });`,
);

/** The Node.js modules that this command line loaded; undefined when the command failed. */
async function loadedBy(words: readonly string[]): Promise<readonly string[]> {
  const { code, stderr } = await sandbox.run(words, { env: { NODE_OPTIONS: `-r ${listing}` } });
  expect([code, stderr]).toEqual([0, expect.stringContaining("LOADED ")]);
  return JSON.parse(stderr.slice(stderr.lastIndexOf("LOADED ") + 7)) as string[];
}

const threads = ["worker_threads", "internal/worker"];
const files = ["fs/promises", "internal/fs/promises"];

test("help loads almost no Node.js modules", async () => {
  const loaded = await loadedBy(["--help"]);
  expect(loaded).toContain("vm");
  const without = ["crypto", "http", "zlib", "assert", "perf_hooks", ...threads, ...files];
  expect(loaded.filter((name) => without.includes(name))).toEqual([]);
});

test("a command that calls a server once loads neither cryptography nor compression", async () => {
  const server = await sandbox.serve();
  try {
    const loaded = await loadedBy(["get", "k", "--public", "-s", server.url]);
    expect(loaded).toContain("http");
    const without = ["crypto", "zlib", "https", "tls", "assert", ...threads];
    expect(loaded.filter((name) => without.includes(name))).toEqual([]);
  } finally {
    server.child.kill("SIGTERM");
    await server.ended;
  }
});

test("an inline command loads neither HTTP nor threads", async () => {
  const loaded = await loadedBy(["acquire"]);
  expect(loaded).toContain("crypto");
  // Node.js loads child_process to listen on any socket, such as the mutex of a store directory.
  const without = ["http", "_http_client", "tls", ...threads];
  expect(loaded.filter((name) => without.includes(name))).toEqual([]);
});

test("commands do not hang when no directory can be created", async ({ skip }) => {
  skip(process.platform !== "linux", "needs Linux");
  const env = { HOME: "/proc", XDG_CACHE_HOME: "/proc", NODE_DISABLE_COMPILE_CACHE: "" };
  const ends = async (words: readonly string[]): Promise<unknown> => {
    const { code, stderr } = await sandbox.run(words, { env });
    return [code, stderr];
  };
  expect(await ends(["version"])).toEqual([0, ""]);
  const refused = expect.stringMatching(/^lockd: store_unusable: \/proc\/lockd\/store cannot be/);
  expect(await ends(["acquire", "--store", "disk:///proc/lockd/store"])).toEqual([8, refused]);
  const unwritable = expect.stringMatching(
    /^lockd: file_unwritable: \/proc\/lockd\/config.yaml cannot be written: E.*\nnext: /,
  );
  const file = ["--out", "/proc/lockd/config.yaml"];
  expect(await ends(["config", "gen", ...file])).toEqual([1, unwritable]);
});
