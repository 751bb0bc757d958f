/** Who is told of a drain, on each kind of store, and who at its end. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createClient } from "../../src/index.ts";
import { Fleet } from "../support/fleet.ts";
import { startRealServer } from "../support/real-server.ts";
import { until } from "../support/until.ts";
import { call } from "./raw-http.ts";

test.for([
  { kind: "disk", isAnnounced: false },
  { kind: "log", isAnnounced: false },
  { kind: "memory", isAnnounced: true },
] as const)("holders on $kind hear of a drain: $isAnnounced", async (store, context) => {
  const directory = mkdtempSync(join(tmpdir(), "lockd-drain-"));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const settings = {
    disk: { store: `disk://${directory}` },
    log: { ha: "single" },
    memory: { store: "mem://" },
  }[store.kind];
  const patient = { "drain-grace": "20m", "shutdown-timeout": "0s" };
  const server = await new Fleet(context).start({ ...settings, ...patient });
  const reportsDrain = async (path: string) => {
    const { status, headers } = await call(server.url + path);
    expect(status).toBe(200);
    return "shutdown-imminent" in headers;
  };
  await using overHttp = createClient({ endpoints: server.url, wire: "never" });
  await using overWebSocket = createClient({ endpoints: server.url, wire: "first" });
  const leases = [await overHttp.acquire("a"), await overWebSocket.acquire("b")];
  expect(await reportsDrain("/readyz")).toBe(false);

  const stopped = server.stop();
  const body = JSON.stringify({ key: "c", owner: "w", block_seconds: -1 });
  const refused = await call(`${server.url}/v1/acquire`, { body });
  expect(refused).toMatchObject({ status: 503, json: { error: "shutdown_draining" } });
  expect(Number(refused.headers["retry-after"])).toBeGreaterThan(0);
  expect("shutdown-imminent" in refused.headers).toBe(store.isAnnounced);
  expect([await reportsDrain("/readyz"), await reportsDrain("/healthz")]).toEqual([true, true]);
  // Clients send this probe, and those up to 0.6.0 commit when its response has the header.
  expect(await reportsDrain("/readyz?serving=1")).toBe(store.isAnnounced);
  for (const lease of leases) {
    await lease.save(1);
    expect(lease.signal.aborted).toBe(store.isAnnounced);
    await lease.release();
  }
  await stopped;
});

test("the end of a drain refuses a transaction that still waits for a key", async (context) => {
  const server = await startRealServer({ drainGraceMs: 200 });
  context.onTestFinished(() => server.stop());
  const { lockd } = server;
  await lockd.acquire({ key: "b", owner: "w", ttlSeconds: 600 });
  const { txnId } = await lockd.acquire({ key: "a", owner: "w", ttlSeconds: 600 });
  const body = JSON.stringify({ key: "b", owner: "w", txn_id: txnId, block_seconds: 0 });
  const waiting = call(`${server.url}/v1/acquire`, { body });
  await until(async () => (await lockd.status({ key: "b" })).waiters === 1);
  const stopped = server.stop();
  expect(await waiting).toMatchObject({ status: 503, json: { error: "shutdown_draining" } });
  await stopped;
});
