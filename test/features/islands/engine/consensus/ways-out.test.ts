/** After a removal, a restore or a clone, the status names the problem and the command for it. */
import { expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { OneCluster } from "../../../../../src/features/islands/client/one-cluster.ts";
import { asServer, hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";
import { decide, shown, stage } from "./steps.ts";

const three = ["a1", "b1", "c1"];

const statusOf = (fixture: Islands, server: string) => fixture.engine(server).islands.status({});

async function problems(fixture: Islands, server: string): Promise<string[]> {
  return islandProblems(await statusOf(fixture, server)).map(({ text, fix }) => `${text}; ${fix}`);
}

async function storyOf(fixture: Islands, server: string, txnId: string): Promise<string> {
  return (await fixture.run(fixture.engine(server).transactions.explain({ txnId }))).story.join(
    "\n",
  );
}

async function inDoubt(fixture: Islands, server: string): Promise<number> {
  return (await fixture.engine(server).transactions.list({ inDoubt: true })).transactions.length;
}

/** The leader a1 has committed, and cannot tell c1. */
async function committedWithoutC(options = {}) {
  const fixture = await Islands.bootstrapped({ servers: three, ...options });
  const txnId = fixture.txnId();
  for (const server of ["a1", "c1"]) await stage(fixture, server, txnId, { ttlSeconds: 1_000 });
  fixture.abort("c1");
  expect(await decide(fixture, "a1", txnId, "commit")).toBe("txn_fanout_failed");
  await fixture.clock.advance(7_000);
  expect(await inDoubt(fixture, "a1")).toBe(1);
  return { fixture, txnId };
}

test("nothing waits for a removed island, and it follows if it is started again", async () => {
  const { fixture, txnId } = await committedWithoutC();
  expect(await storyOf(fixture, "a1", txnId)).toContain(
    "gone for good, lockd tc leave https://c1.test",
  );
  await fixture.run(fixture.engine("a1").islands.remove({ backendHash: hashOf("c1") }));
  await fixture.until(async () => (await inDoubt(fixture, "a1")) === 0, 15_000);
  expect(await storyOf(fixture, "a1", txnId)).toContain(
    "is not in the cluster, and has not confirmed",
  );
  await fixture.run(fixture.start("c1"));
  await fixture.untilConverged();
  await fixture.until(async () => (await shown(fixture, "c1")) === txnId, 15_000);
});

test("a removed island that returns too late is told how to end its transaction", async () => {
  const engine = { transactions: { retentionSeconds: 30 } };
  const island = () => ({ forgetIntervalMs: 5_000 });
  const { fixture, txnId } = await committedWithoutC({ engine, island });
  await fixture.run(fixture.engine("a1").islands.remove({ backendHash: hashOf("c1") }));
  await fixture.clock.advance(50_000);
  await fixture.run(fixture.start("c1"));
  await fixture.untilConverged();
  await fixture.until(
    async () => (await problems(fixture, "a1")).join().includes("older than"),
    30_000,
  );
  const command = `lockd txn resolve ${txnId} commit --force ${txnId}`;
  expect(await storyOf(fixture, "c1", txnId)).toContain(command);
  await fixture.run(
    fixture.engine("c1").transactions.resolve({ txnId, state: "commit", force: true }),
  );
  expect(await shown(fixture, "c1")).toBe(txnId);
  await fixture.until(async () => (await problems(fixture, "a1")).length === 0, 30_000);
});

test("resolve --force stops sending an outcome, but only the true one", async () => {
  const { fixture, txnId } = await committedWithoutC();
  const resolve = (state: string, force: boolean) =>
    fixture.run(fixture.engine("a1").transactions.resolve({ txnId, state, force }));
  await expect(resolve("commit", false)).rejects.toMatchObject({ code: "txn_fanout_failed" });
  await expect(resolve("rollback", true)).rejects.toMatchObject({ code: "txn_fanout_failed" });
  expect(await resolve("commit", true)).toEqual({ txnId, state: "commit" });
  expect(await inDoubt(fixture, "a1")).toBe(0);
});

test.each([false, true])("a new store at a voter's endpoint votes; named: %s", async (witness) => {
  let hashOfB = hashOf("b1");
  const hash = (server: string) => (server === "b1" ? hashOfB : hashOf(server));
  const fixture = await Islands.bootstrapped({ servers: three, witness, hash });
  fixture.abort("b1");
  fixture.emptyStore("b1");
  hashOfB = "island-new";
  await fixture.run(fixture.start("b1"));
  await fixture.until(async () => {
    const { islands } = await statusOf(fixture, "a1");
    return islands.some((one) => one.backendHash === hashOfB && one.role === "voter");
  }, 30_000);
  const voters = (await statusOf(fixture, "a1")).config?.voters ?? [];
  expect(voters.map((one) => one.store ?? one.backendHash).sort()).toEqual(
    ["island-a", "island-new", witness ? witnessUrl : "island-c"].sort(),
  );
  expect((await problems(fixture, "a1"))[0]).toMatch(
    /has taken https:.*; lockd tc remove island-b$/,
  );
  await fixture.run(
    fixture.engine(await fixture.elected()).islands.remove({ backendHash: "island-b" }),
  );
  await fixture.until(async () => (await problems(fixture, "a1")).length === 0, 15_000);
});

test("a copy beside its original is reported everywhere, and gets no vote", async () => {
  const servers = ["b1", "c1", "d1"];
  const hash = (server: string) => hashOf(server === "a1" ? "d1" : server);
  const fixture = await Islands.bootstrapped({ servers, hash });
  const { config } = await statusOf(fixture, "b1");
  for (const [name, object] of fixture.store("d1").objects)
    fixture.store("a1").objects.set(name, object);
  await fixture.run(fixture.start("a1"));
  await fixture.clock.advance(12_000);
  expect((await problems(fixture, "a1")).join()).toMatch(/hash as the one at d1.test.*; stop the/);
  const onCopy = stage(fixture, "a1", fixture.txnId());
  await expect(onCopy).rejects.toMatchObject({ code: "tc_unavailable" });
  for (const server of fixture.running.filter((one) => one !== "a1")) {
    expect((await problems(fixture, server)).join()).toMatch(
      /from its copy, at .*a1.test.*; stop the/,
    );
    expect((await statusOf(fixture, server)).config?.voters).toEqual(config?.voters);
  }
  fixture.abort("a1");
  await fixture.until(async () => (await problems(fixture, "b1")).length === 0, 15_000);
});

test("a server that has left says so, and how it comes back", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const txnId = fixture.txnId();
  await stage(fixture, "c1", txnId);
  await fixture.run(fixture.node("c1").leave({}, asServer("c1")));
  const fix = "lockd tc join, or a restart, brings it back";
  expect(await problems(fixture, "c1")).toEqual([`this server has left the cluster; ${fix}`]);
  expect(await storyOf(fixture, "c1", txnId)).toContain(fix);
  const admit = () => new OneCluster(fixture.clock).admit(fixture.engine("c1"), {});
  await expect(admit()).rejects.toThrow("has left the cluster");
  // A server that stops is no member either, but its standby or its restart will be.
  await fixture.run(fixture.node("c1").stop());
  await admit();
});

test("the other islands name a server that has left, until it is back", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  await fixture.run(fixture.node("c1").leave({}, asServer("c1")));
  await fixture.clock.advance(30_000);
  const problem = /c1.* takes no part: its server has left the cluster.*lockd tc join/;
  for (const other of ["a1", "b1"]) {
    expect(await problems(fixture, other)).toEqual([expect.stringMatching(problem)]);
  }
  const { self } = fixture.node("c1");
  await fixture.run(fixture.node("c1").announce({ selfEndpoint: self }, asServer("c1")));
  await fixture.until(async () => (await problems(fixture, "a1")).length === 0, 15_000);
});
