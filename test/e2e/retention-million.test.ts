/** A lock for each of a million orders leaves nothing behind once their retention has ended. */
import { readdirSync, statSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { SystemClock } from "../../src/platform/clock.ts";
import { openDiskStore } from "../../src/storage/disk/open-disk-store.ts";
import { diskSpaceOf } from "../../src/storage/disk/reserve.ts";
import { call } from "../server/raw-http.ts";
import type { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

const total = 1_000_000;
const callers = 500;

function bytesIn(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(path.join(directory, name), { throwIfNoEntry: false }))
    .reduce((sum, file) => sum + (file?.isFile() ? file.size : 0), 0);
}

/** On an engine that owns the store, as in a server, but without the cost of a client. */
async function lockEach(directory: string): Promise<void> {
  const store = await openDiskStore({ directory, accessMode: "exclusive" });
  const options = { store: store as ScriptedStore & typeof store, clock: new SystemClock() };
  const { engine } = testEngine(options);
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < total) {
      const request = { key: `orders/${next++}`, owner: "shop", ttlSeconds: 600 };
      await engine.release(await engine.acquire(request));
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  await engine.close();
}

test("after a million locks and their retention, the store is small again", async () => {
  const sandbox = new Sandbox();
  onTestFinished(() => sandbox.remove());
  const directory = path.join(sandbox.directory, "config", "store");
  await sandbox.run(["run", "first", "--", "true"]);
  const bytesMax = 2 * bytesIn(directory) + diskSpaceOf(directory).reserveBytes;
  await lockEach(directory);
  const fullBytes = bytesIn(directory);
  expect(fullBytes).toBeGreaterThan(2 * bytesMax);

  const flags = ["--sweeper-interval", "1s", "--metrics-listen", "127.0.0.1:0"];
  const server = await sandbox.serve(["--disable-mtls", ...flags]);
  onTestFinished(() => void server.child.kill("SIGKILL"));
  const [, metrics] = /"metrics\.listening".*?"address":"([^"]+)"/.exec(server.stderr()) ?? [];
  expect((await sandbox.run(["namespace", "set", "retention", "1s"])).code).toBe(0);
  const startMs = performance.now();
  await until(async () => {
    await sleep(1_000);
    const { text } = await call(`${metrics}/metrics`);
    expect(/^lockd_sweep_keys_deleted_total (\d+)/m.exec(text)?.[1]).toBe(`${total + 1}`);
  });
  const sweepMs = performance.now() - startMs;
  await until(() => expect(bytesIn(directory)).toBeLessThan(bytesMax));
  const servedBytes = bytesIn(directory);
  server.child.kill("SIGTERM");
  await server.ended;
  console.log({ fullBytes, sweepMs, servedBytes, stoppedBytes: bytesIn(directory), bytesMax });
  expect(statSync(path.join(directory, "lockd.db")).size).toBeLessThan(2 * 1024 * 1024);
  const { LOCKD_CLIENT_FENCING_TOKEN: token } = await sandbox.acquire(["orders/7"]);
  expect(token).toBe("2");
}, 1_800_000);
