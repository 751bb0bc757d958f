/** Every member knows where each island listens. */
import { expect, test } from "vitest";
import { StoreFailure } from "../../../../../src/ports/store.ts";
import { endpointOf, hashOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, three } from "./cluster-helpers.ts";

const pair = { backendHash: "pg", endpoint: "https://pg.test" };
const own = (name: string) => ({ backendHash: hashOf(name), endpoint: endpointOf(name) });

/** The servers whose registry has the pair. */
function having(rig: Islands, { backendHash, endpoint } = pair): readonly string[] {
  return rig.running.filter((name) =>
    rig.node(name).backends().get(backendHash)?.includes(endpoint),
  );
}

test("a change reaches all members, and repeating it changes nothing", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "a2", "b1"] });
  const first = await rig.run(rig.node("a2").register({ ...pair, endpoint: " https://pg.test/" }));
  expect(first).toEqual({
    backendHash: "pg",
    endpoints: [pair.endpoint],
    updatedAtMs: rig.clock.wallMs(),
  });
  expect(having(rig)).toEqual(rig.running);
  await rig.clock.advance(1_000);
  const [list, writes] = [await rig.node("a1").registry(), rig.store("a1").applies];
  expect(list.backends.map(({ backendHash }) => backendHash)).toEqual([
    "island-a",
    "island-b",
    "pg",
  ]);
  expect(await rig.run(rig.node("b1").register(pair))).toEqual(first);
  await rig.run(rig.node("b1").unregister({ ...pair, backendHash: "other" }));
  expect([await rig.node("a1").registry(), rig.store("a1").applies]).toEqual([list, writes]);
  expect(await rig.run(rig.node("b1").unregister(pair))).toEqual({
    backendHash: "pg",
    endpoints: [],
  });
  expect(rig.running.filter((name) => rig.node(name).backends().has("pg"))).toEqual([]);
});

test("servers that replicate at the same time do not wait for each other", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const registering = (name: string) =>
    rig.node(name).register({ ...own(name), backendHash: "pg" });
  await rig.run(Promise.all(three.map(registering)), 0);
  for (const name of three)
    expect(rig.node(name).backends().get("pg")).toEqual(three.map(endpointOf));
});

test("nothing changes while a member is down; it does once that is back, or out", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  const node = rig.node("a1");
  rig.abort("c1");
  await expect(rig.run(node.register(pair))).rejects.toMatchObject({
    status: 502,
    code: "tc_rm_replication_failed",
    detail: `rm replication register failed: ${endpointOf("c1")}: connection refused`,
  });
  await expect(rig.run(node.unregister(own("c1")))).rejects.toMatchObject({ status: 502 });
  expect([having(rig), having(rig, own("c1"))]).toEqual([[], ["a1", "b1"]]);
  await rig.run(rig.start("c1"));
  await rig.run(node.unregister(own("c1")));
  expect(having(rig, own("c1"))).toEqual([]);
  await rig.until(() => having(rig, own("c1")).length === 3, 31_000);
  rig.abort("c1");
  await rig.clock.advance(6_000);
  await rig.run(node.register(pair));
  expect(having(rig)).toEqual(["a1", "b1"]);
});

test("a failure after the checks is undone, only where something was changed", async () => {
  const rig = await Islands.bootstrapped({ servers: [...three, "d1"] });
  await rig.node("d1").register({ ...pair, replicate: "1" });
  rig.intercept = ({ name, to }) => {
    if (name === "tc.rm.register" && to === "c1") rig.dropResponse("a1", "c1");
  };
  await expect(rig.run(rig.node("a1").register(pair))).rejects.toMatchObject({ status: 502 });
  expect(having(rig)).toEqual(["d1"]);
  rig.intercept = ({ name, to }) => {
    if (name.endsWith("register") && to === "c1") throw new Error("gone");
  };
  await expect(rig.run(rig.node("a1").register(pair))).rejects.toMatchObject({ status: 502 });
  expect([having(rig), eventsOf(rig, "tc.rm.rollback.failed").length]).toEqual([["d1"], 1]);
});

test("what cannot be stored is not registered", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  rig.store("a1").scripts.push({ kind: "fail", failure: new StoreFailure("closed", "no disk") });
  await expect(rig.run(rig.node("a1").register(pair))).rejects.toMatchObject({
    code: "tc_rm_unavailable",
  });
  expect(having(rig)).toEqual([]);
});

test("a standby stores its registry when it becomes the owner, and registers", async () => {
  const rig = await Islands.bootstrapped({ servers: ["a1", "b1"], join: () => ["a1", "b1"] });
  const [old, kept] = ["old", "kept"].map((backendHash) => ({ ...pair, backendHash }));
  for (const one of [old, kept]) await rig.run(rig.node("a1").register({ ...one }));
  await rig.run(rig.stop("a1"));
  await rig.run(rig.start("a2", { passive: true }));
  await rig.run(rig.node("b1").unregister({ ...old }));
  await rig.run(rig.node("b1").register(pair));
  await rig.takeOver("a2");
  await rig.until(() => having(rig, own("a2")).length === 2, 0);
  for (const name of rig.running) rig.abort(name);
  await rig.run(rig.start("a1"));
  expect([...rig.node("a1").backends().keys()]).toEqual(["island-a", "island-b", "kept", "pg"]);
  expect(rig.node("a1").backends().get("island-a")).toEqual(["a1", "a2"].map(endpointOf));
});

test("an island's registration is repeated after a second where it failed", async () => {
  const rig = new Islands({ servers: three });
  rig.intercept = ({ name, to }) => {
    if (name === "tc.rm.register" && to === "c1") throw new Error("busy");
  };
  await rig.run(Promise.all(three.map((name) => rig.start(name))));
  await rig.clock.advance(5_000);
  expect(having(rig, own("a1"))).toEqual(["a1", "b1"]);
  rig.intercept = undefined;
  await rig.until(() => having(rig, own("a1")).length === 3, 1_000);
});

test("a backend is removed on all members that respond, whatever endpoints each has", async () => {
  const rig = await Islands.bootstrapped({ servers: three });
  await rig.run(rig.node("a1").register(pair));
  await rig.node("b1").register({ ...pair, endpoint: "https://pg2.test", replicate: "1" });
  rig.abort("c1");
  await rig.run(rig.node("a1").forget("pg"));
  expect(rig.running.filter((name) => rig.node(name).backends().has("pg"))).toEqual([]);
  expect(eventsOf(rig, "tc.rm.forget.failed")).toHaveLength(1);
});

test("a registration needs a hash and an endpoint", async () => {
  const node = (await Islands.bootstrapped({ servers: ["a1"] })).node("a1");
  const wrong = [
    { backendHash: " " },
    { backendHash: "x".repeat(257) },
    { endpoint: "" },
    { endpoint: "pg" },
  ];
  const calls = wrong.map((one) => node.register({ ...pair, ...one }).catch(({ code }) => code));
  expect(await Promise.all(calls)).toEqual([
    ...["missing_backend_hash", "invalid_backend_hash", "missing_endpoint", "invalid_endpoint"],
  ]);
});
