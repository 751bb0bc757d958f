import { expect, onTestFinished, test } from "vitest";
import { startRealServer } from "../support/real-server.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

/** Starts `keepalive --every 1s` behind a proxy, and waits for its first renewal. */
async function fixture(ttl: string) {
  const sandbox = new Sandbox();
  const server = await startRealServer({});
  const proxy = await TcpProxy.before(server.url);
  onTestFinished(async () => {
    await proxy.close();
    await server.stop();
    sandbox.remove();
  });
  const lease = await server.lockd.acquire({ key: "backup", owner: "w", ttlSeconds: 600 });
  const ids = ["--lease", lease.leaseId, "--fencing-token", `${lease.fencingToken}`];
  ids.push("--txn-id", lease.txnId);
  const target = ["--server", proxy.url, "--disable-mtls", "--retries", "0"];
  const words = ["keepalive", "backup", "--ttl", ttl, "--every", "1s", ...ids, ...target];
  const keeper = sandbox.start(words);
  onTestFinished(() => void keeper.child.kill("SIGKILL"));
  const renewals = (): number => keeper.stdout().split("\n").length - 1;
  const hasEnded = (): boolean => keeper.child.exitCode !== null;
  await until(() => renewals() > 0 || hasEnded());
  return { sandbox, server, proxy, lease, words, keeper, renewals, hasEnded };
}

test("keepalive --every outlasts its retries, but only after its first renewal", async () => {
  const { sandbox, server, proxy, lease, words, keeper, renewals, hasEnded } = await fixture("10m");
  proxy.decide = () => "reset";
  await until(() => proxy.faults >= 4 || hasEnded());
  expect(await sandbox.run(words)).toMatchObject({ code: 8 });
  const before = renewals();
  proxy.decide = () => undefined;
  await until(() => renewals() > before || hasEnded());
  expect([hasEnded(), keeper.stderr()]).toEqual([false, ""]);

  await server.lockd.release(lease);
  expect(await keeper.ended).toMatchObject({ code: 6 });
});

test("keepalive --every counts the rest of its lease from the latest renewal", async () => {
  const { proxy, keeper, renewals, hasEnded } = await fixture("20s");
  // By then too little is left of the first renewal to wait for a server.
  for (let count = 2; count <= 15; count += 1) await until(() => renewals() >= count || hasEnded());

  proxy.decide = () => "reset";
  await until(() => proxy.faults >= 2 || hasEnded());
  const before = renewals();
  proxy.decide = () => undefined;
  await until(() => renewals() > before || hasEnded());
  expect([hasEnded(), keeper.stderr()]).toEqual([false, ""]);
});
