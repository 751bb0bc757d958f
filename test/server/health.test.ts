/** Both listeners, `check` and `doctor` agree on a server's health. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, type TestContext, test, vi } from "vitest";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { probeServer } from "../../src/features/diagnostics/cli/check/probes.ts";
import { serverFindings } from "../../src/features/diagnostics/cli/doctor/server-findings.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { SegmentFile } from "../../src/storage/disk/journal/segment-file.ts";
import { Fleet, type Settings } from "../support/fleet.ts";
import { until } from "../support/until.ts";
import { call } from "./raw-http.ts";

const paths = ["/healthz", "/readyz", "/readyz?serving=1"];

async function start(context: TestContext, fleet: Fleet, settings: Settings = {}) {
  const server = await fleet.start({ "metrics-listen": "127.0.0.1:0", ...settings });
  const metrics = String(server.said("metrics.listening")[0]?.address);
  const lockd = new HttpLockd({ endpoints: server.url, failureRetries: 0 });
  context.onTestFinished(() => lockd.close());
  const statuses = (url: string) =>
    Promise.all(paths.map(async (one) => (await call(url + one)).status));
  return {
    ...server,
    metrics,
    acquire: async (key: string) =>
      (await call(`${server.url}/v1/acquire`, { body: JSON.stringify({ key, owner: "w" }) })).json,
    /** The statuses of `paths`, which must be the same on both listeners. */
    async probes() {
      const open = await statuses(metrics);
      expect(await statuses(server.url)).toEqual(open);
      return open;
    },
    check: async () =>
      (await probeServer(lockd, { namespace: undefined, write: false }, {})).findings,
    doctor: async () =>
      (await serverFindings({ label: "a", lockd, version: "1.2.3" })).filter(
        ({ level }) => level === "fail",
      ),
  };
}

/** A server on a disk whose next write fails with this code. */
async function onFailingDisk(context: TestContext, code: string) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-health-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const server = await start(context, new Fleet(context), { store: `disk://${directory}` });
  await server.acquire("first");
  expect(await server.check()).toEqual([]);
  const append = vi.spyOn(SegmentFile.prototype, "append");
  context.onTestFinished(() => append.mockRestore());
  append.mockRejectedValueOnce(Object.assign(new Error(`${code}: write`), { code }));
  return server;
}

test("after a failed sync every health check fails, and says to restart", async (context) => {
  const server = await onFailingDisk(context, "EIO");
  await server.acquire("k");
  expect(server.said("storage.failed")).toMatchObject([{ level: "error" }]);
  expect(await server.probes()).toEqual([503, 503, 503]);
  expect((await call(`${server.metrics}/metrics`)).text).toContain("\nlockd_storage_failed 1\n");
  const text = expect.stringMatching(/store_failed: .*EIO.*restart the server/);
  expect(await server.check()).toEqual([{ status: "CRITICAL", text }]);
  expect(await server.doctor()).toMatchObject([{ fix: expect.stringContaining("restart") }]);
});

test("a full disk fails no health check, and is reported until a write works", async (context) => {
  const server = await onFailingDisk(context, "ENOSPC");
  expect(await server.acquire("k")).toMatchObject({ error: "store_full" });
  expect(await server.probes()).toEqual([200, 200, 200]);
  const { text: page } = await call(`${server.metrics}/metrics`);
  expect(page).toContain("\nlockd_storage_failed 0\n");
  expect(page).toContain('\nlockd_storage_fault{lockd_error_code="store_full"} 1\n');
  const text = expect.stringMatching(/store_full: .*free space/);
  expect(await server.check()).toEqual([{ status: "CRITICAL", text }]);
  expect(await server.doctor()).toMatchObject([{ fix: expect.stringContaining("free space") }]);
  await server.acquire("k");
  expect(await server.check()).toEqual([]);
});

test("the metrics listener tells the owner from a standby, and writes nothing", async (context) => {
  const fleet = new Fleet(context);
  const owner = await start(context, fleet);
  const standby = await start(context, fleet);
  const forwarder = await start(context, fleet, { ha: "concurrent" });
  expect(await owner.probes()).toEqual([200, 200, 200]);
  expect(await standby.probes()).toEqual([200, 200, 503]);
  expect(await forwarder.probes()).toEqual([200, 200, 200]);
  const text = expect.stringMatching(/is a standby .*name all servers/);
  expect(await standby.check()).toEqual([{ status: "CRITICAL", text }]);
  const create = vi.spyOn(fleet.blobs, "create");
  for (const { metrics } of [owner, standby, forwarder]) {
    await call(`${metrics}/readyz?serving=1&verbose=1&renew=1`);
  }
  expect(create).not.toHaveBeenCalled();
});

test("a standby that cannot reach its bucket stays alive, and is reported", async (context) => {
  const fleet = new Fleet(context);
  const [, standby] = [await start(context, fleet), await start(context, fleet)];
  standby.link.isCut = true;
  await until(async () => (await standby.doctor()).length > 0);
  expect(await standby.probes()).toEqual([200, 200, 503]);
  const text = expect.stringMatching(/store_unavailable: the link is cut.*lockd verify store/);
  expect(await standby.check()).toEqual([{ status: "CRITICAL", text }]);
  standby.link.isCut = false;
  await until(async () => (await standby.doctor()).length === 0);
});

test("an owner whose bucket refuses its writes is reported at once", async (context) => {
  const fleet = new Fleet(context);
  const owner = await start(context, fleet);
  vi.spyOn(fleet.blobs, "create").mockRejectedValue(new StoreFailure("failed", "wrong key"));
  expect(await owner.acquire("k")).toMatchObject({ error: "store_failed" });
  const text = expect.stringContaining("store_failed: wrong key");
  expect(await owner.check()).toEqual([{ status: "CRITICAL", text }]);
});
