/** After a removal, a restore or a clone, the status names the problem and the command for it. */
import { expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { OneCluster } from "../../../../../src/features/islands/client/one-cluster.ts";
import { asServer, hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";
import { decide, shown, stage } from "./steps.ts";

const three = ["a1", "b1", "c1"];

const statusOf = (rig: Islands, server: string) => rig.engine(server).islands.status({});

async function problems(rig: Islands, server: string): Promise<string[]> {
  return islandProblems(await statusOf(rig, server)).map(({ text, fix }) => `${text}; ${fix}`);
}

async function storyOf(rig: Islands, server: string, txnId: string): Promise<string> {
  return (await rig.run(rig.engine(server).transactions.explain({ txnId }))).story.join("\n");
}

async function inDoubt(rig: Islands, server: string): Promise<number> {
  return (await rig.engine(server).transactions.list({ inDoubt: true })).transactions.length;
}

/** The leader a1 has committed, and cannot tell c1. */
async function committedWithoutC(options = {}) {
  const rig = await Islands.bootstrapped({ servers: three, ...options });
  const txnId = rig.txnId();
  for (const server of ["a1", "c1"]) await stage(rig, server, txnId, { ttlSeconds: 1_000 });
  rig.abort("c1");
  expect(await decide(rig, "a1", txnId, "commit")).toBe("txn_fanout_failed");
  await rig.clock.advance(7_000);
  expect(await inDoubt(rig, "a1")).toBe(1);
  return { rig, txnId };
}

test("nothing waits for a removed island, and it follows if it is started again", async () => {
  const { rig, txnId } = await committedWithoutC();
  expect(await storyOf(rig, "a1", txnId)).toContain(
    "gone for good, lockd tc leave https://c1.test",
  );
  await rig.run(rig.engine("a1").islands.remove({ backendHash: hashOf("c1") }));
  await rig.until(async () => (await inDoubt(rig, "a1")) === 0, 15_000);
  expect(await storyOf(rig, "a1", txnId)).toContain("is not in the cluster, and has not confirmed");
  await rig.run(rig.start("c1"));
  await rig.untilConverged();
  await rig.until(async () => (await shown(rig, "c1")) === txnId, 15_000);
});

test("a removed island that returns too late is told how to end its transaction", async () => {
  const engine = { transactions: { retentionSeconds: 30 } };
  const island = () => ({ forgetIntervalMs: 5_000 });
  const { rig, txnId } = await committedWithoutC({ engine, island });
  await rig.run(rig.engine("a1").islands.remove({ backendHash: hashOf("c1") }));
  await rig.clock.advance(50_000);
  await rig.run(rig.start("c1"));
  await rig.untilConverged();
  await rig.until(async () => (await problems(rig, "a1")).join().includes("older than"), 30_000);
  const command = `lockd txn resolve ${txnId} commit --force ${txnId}`;
  expect(await storyOf(rig, "c1", txnId)).toContain(command);
  await rig.run(rig.engine("c1").transactions.resolve({ txnId, state: "commit", force: true }));
  expect(await shown(rig, "c1")).toBe(txnId);
  await rig.until(async () => (await problems(rig, "a1")).length === 0, 30_000);
});

test("resolve --force stops sending an outcome, but only the true one", async () => {
  const { rig, txnId } = await committedWithoutC();
  const resolve = (state: string, force: boolean) =>
    rig.run(rig.engine("a1").transactions.resolve({ txnId, state, force }));
  await expect(resolve("commit", false)).rejects.toMatchObject({ code: "txn_fanout_failed" });
  await expect(resolve("rollback", true)).rejects.toMatchObject({ code: "txn_fanout_failed" });
  expect(await resolve("commit", true)).toEqual({ txnId, state: "commit" });
  expect(await inDoubt(rig, "a1")).toBe(0);
});

test.each([false, true])("a new store at a voter's endpoint votes; named: %s", async (witness) => {
  let hashOfB = hashOf("b1");
  const hash = (server: string) => (server === "b1" ? hashOfB : hashOf(server));
  const rig = await Islands.bootstrapped({ servers: three, witness, hash });
  rig.abort("b1");
  rig.emptyStore("b1");
  hashOfB = "island-new";
  await rig.run(rig.start("b1"));
  await rig.until(async () => {
    const { islands } = await statusOf(rig, "a1");
    return islands.some((one) => one.backendHash === hashOfB && one.role === "voter");
  }, 30_000);
  const voters = (await statusOf(rig, "a1")).config?.voters ?? [];
  expect(voters.map((one) => one.store ?? one.backendHash).sort()).toEqual(
    ["island-a", "island-new", witness ? witnessUrl : "island-c"].sort(),
  );
  expect((await problems(rig, "a1"))[0]).toMatch(/has taken https:.*; lockd tc remove island-b$/);
  await rig.run(rig.engine(await rig.elected()).islands.remove({ backendHash: "island-b" }));
  await rig.until(async () => (await problems(rig, "a1")).length === 0, 15_000);
});

test("a copy beside its original is reported everywhere, and gets no vote", async () => {
  const servers = ["b1", "c1", "d1"];
  const hash = (server: string) => hashOf(server === "a1" ? "d1" : server);
  const rig = await Islands.bootstrapped({ servers, hash });
  const { config } = await statusOf(rig, "b1");
  for (const [name, object] of rig.store("d1").objects) rig.store("a1").objects.set(name, object);
  await rig.run(rig.start("a1"));
  await rig.clock.advance(12_000);
  for (const server of rig.running) {
    expect((await problems(rig, server)).join()).toMatch(/from its copy, at .*a1.test.*; stop the/);
    expect((await statusOf(rig, server)).config?.voters).toEqual(config?.voters);
  }
  rig.abort("a1");
  await rig.until(async () => (await problems(rig, "b1")).length === 0, 15_000);
});

test("a server that has left says so, and how it comes back", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const txnId = rig.txnId();
  await stage(rig, "c1", txnId);
  await rig.run(rig.node("c1").leave({}, asServer("c1")));
  const fix = "lockd tc join, or a restart, brings it back";
  expect(await problems(rig, "c1")).toEqual([`this server has left the cluster; ${fix}`]);
  expect(await storyOf(rig, "c1", txnId)).toContain(fix);
  const admit = () => new OneCluster(rig.clock).admit(rig.engine("c1"), {});
  await expect(admit()).rejects.toThrow("has left the cluster");
  // A server that stops is no member either, but its standby or its restart will be.
  await rig.run(rig.node("c1").stop());
  await admit();
});
