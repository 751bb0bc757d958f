/** Which sources count their store themselves, and which time limit they get. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openSources } from "../../../src/tui/source/connected-sources.ts";

const options = { each: false, allIslands: false, pacesCounts: true, namespaces: [], version: "1" };

test.for<[string, { server?: string; timeout?: string }, boolean, object]>([
  ["a directory", {}, false, { isOwn: true }],
  ["a directory with --timeout", { timeout: "9s" }, false, { isOwn: true }],
  ["a directory with --once", {}, true, { isOwn: true }],
  ["a directory with both", { timeout: "9s" }, true, { isOwn: false, timeoutMs: 9_000 }],
  [
    "a server",
    { server: "http://127.0.0.1:1", timeout: "1m" },
    false,
    { isOwn: false, timeoutMs: 60_000 },
  ],
])("%s", async ([, given, once, expected]) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-sources-"));
  const flags = given.server ? given : { ...given, store: `disk://${directory}/store` };
  const input = { flags, typed: new Set(Object.keys(flags)), env: { LOCKD_CONFIG_DIR: directory } };
  const { sources, openIsland, close } = await openSources(input, { ...options, once });
  onTestFinished(async () => {
    await close();
    rmSync(directory, { recursive: true });
  });
  const { countsItself, timeoutMs } = sources[0]?.source ?? {};
  expect({ isOwn: countsItself?.(), timeoutMs }).toMatchObject(expected);
  const island = openIsland?.({ name: "us", endpoints: ["http://127.0.0.1:1"], isOwn: false });
  expect(island?.timeoutMs).toBe(timeoutMs);
});
