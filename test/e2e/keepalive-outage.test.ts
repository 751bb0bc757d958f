import { expect, onTestFinished, test } from "vitest";
import { startRealServer } from "../support/real-server.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

test("keepalive --every outlasts its retries, but only after its first renewal", async () => {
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
  const words = ["keepalive", "backup", "--ttl", "10m", "--every", "1s", ...ids, ...target];
  const keeper = sandbox.start(words);
  onTestFinished(() => void keeper.child.kill("SIGKILL"));
  const renewals = (): number => keeper.stdout().split("\n").length - 1;
  const hasEnded = (): boolean => keeper.child.exitCode !== null;
  await until(() => renewals() > 0 || hasEnded());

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
