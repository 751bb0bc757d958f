/** Which sources count their store themselves, and which time limit they get. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { openLockd } from "../../../src/index.ts";
import { openSources } from "../../../src/tui/source/connected-sources.ts";
import type { DashboardSource } from "../../../src/tui/source/dashboard-source.ts";
import { pollRequest } from "../../../src/tui/view-model/polls.ts";
import { until } from "../../support/until.ts";
import { DashboardDriver } from "../support/driver.ts";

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

test("on a directory, a job that no poll meets gives its queue a row", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-sources-"));
  const flags = { store: `disk://${directory}/store` };
  const input = { flags, typed: new Set(["store"]), env: { LOCKD_CONFIG_DIR: directory } };
  const worker = await openLockd(flags);
  const { sources, close } = await openSources(input, { ...options, once: false });
  const stopping = new AbortController();
  const { signal } = stopping;
  onTestFinished(async () => {
    stopping.abort();
    await Promise.all([close(), worker.close()]);
    rmSync(directory, { recursive: true });
  });
  const source = sources[0]?.source as DashboardSource;
  const request = pollRequest(new DashboardDriver().state, 0);
  await source.poll(request, signal);
  await (await source.follow(undefined, signal))?.[Symbol.asyncIterator]().next();
  await until(async () => {
    await worker.enqueue("hooks", "x");
    // The job lasts long enough for the store's notice of the write, or else the next one does.
    await sleep(100);
    await (await worker.dequeue("hooks", { owner: "anna" }))?.ack();
    return (await source.poll(request, signal)).queues[0]?.queue === "hooks";
  });
});
