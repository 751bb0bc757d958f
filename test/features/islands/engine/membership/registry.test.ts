/** Every member knows where each island listens. */
import { expect, test } from "vitest";
import { StoreFailure } from "../../../../../src/ports/store.ts";
import { endpointOf, hashOf, Islands } from "../../../../support/islands.ts";
import { eventsOf, three } from "./cluster-helpers.ts";

const pair = { backendHash: "pg", endpoint: "https://pg.test" };
const own = (name: string) => ({ backendHash: hashOf(name), endpoint: endpointOf(name) });

/** The servers whose registry has the pair. */
function having(fixture: Islands, { backendHash, endpoint } = pair): readonly string[] {
  return fixture.running.filter((name) =>
    fixture.node(name).backends().get(backendHash)?.includes(endpoint),
  );
}

test("a change reaches all members, and repeating it changes nothing", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "a2", "b1"] });
  const first = await fixture.run(
    fixture.node("a2").register({ ...pair, endpoint: " https://pg.test/" }),
  );
  expect(first).toEqual({
    backendHash: "pg",
    endpoints: [pair.endpoint],
    updatedAtMs: fixture.clock.wallMs(),
  });
  expect(having(fixture)).toEqual(fixture.running);
  await fixture.clock.advance(1_000);
  const list = await fixture.node("a1").registry();
  const writes = fixture.store("a1").applies;
  expect(list.backends.map(({ backendHash }) => backendHash)).toEqual([
    "island-a",
    "island-b",
    "pg",
  ]);
  expect(await fixture.run(fixture.node("b1").register(pair))).toEqual(first);
  await fixture.run(fixture.node("b1").unregister({ ...pair, backendHash: "other" }));
  expect([await fixture.node("a1").registry(), fixture.store("a1").applies]).toEqual([
    list,
    writes,
  ]);
  expect(await fixture.run(fixture.node("b1").unregister(pair))).toEqual({
    backendHash: "pg",
    endpoints: [],
  });
  expect(fixture.running.filter((name) => fixture.node(name).backends().has("pg"))).toEqual([]);
});

test("servers that replicate at the same time do not wait for each other", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const registering = (name: string) =>
    fixture.node(name).register({ ...own(name), backendHash: "pg" });
  await fixture.run(Promise.all(three.map(registering)), 0);
  for (const name of three)
    expect(fixture.node(name).backends().get("pg")).toEqual(three.map(endpointOf));
});

test("nothing changes while a member is down; it does once that is back, or out", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  const node = fixture.node("a1");
  fixture.abort("c1");
  await expect(fixture.run(node.register(pair))).rejects.toMatchObject({
    status: 502,
    code: "tc_rm_replication_failed",
    detail: `rm replication register failed: ${endpointOf("c1")}: connection refused`,
  });
  await expect(fixture.run(node.unregister(own("c1")))).rejects.toMatchObject({ status: 502 });
  expect([having(fixture), having(fixture, own("c1"))]).toEqual([[], ["a1", "b1"]]);
  await fixture.run(fixture.start("c1"));
  await fixture.run(node.unregister(own("c1")));
  expect(having(fixture, own("c1"))).toEqual([]);
  await fixture.until(() => having(fixture, own("c1")).length === 3, 31_000);
  fixture.abort("c1");
  await fixture.clock.advance(6_000);
  await fixture.run(node.register(pair));
  expect(having(fixture)).toEqual(["a1", "b1"]);
});

test("a failure after the checks is undone, only where something was changed", async () => {
  const fixture = await Islands.bootstrapped({ servers: [...three, "d1"] });
  await fixture.node("d1").register({ ...pair, replicate: "1" });
  fixture.intercept = ({ name, to }) => {
    if (name === "tc.rm.register" && to === "c1") fixture.dropResponse("a1", "c1");
  };
  await expect(fixture.run(fixture.node("a1").register(pair))).rejects.toMatchObject({
    status: 502,
  });
  expect(having(fixture)).toEqual(["d1"]);
  fixture.intercept = ({ name, to }) => {
    if (name.endsWith("register") && to === "c1") throw new Error("gone");
  };
  await expect(fixture.run(fixture.node("a1").register(pair))).rejects.toMatchObject({
    status: 502,
  });
  expect([having(fixture), eventsOf(fixture, "tc.rm.rollback.failed").length]).toEqual([["d1"], 1]);
});

test("what cannot be stored is not registered", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  fixture
    .store("a1")
    .scripts.push({ kind: "fail", failure: new StoreFailure("closed", "no disk") });
  await expect(fixture.run(fixture.node("a1").register(pair))).rejects.toMatchObject({
    code: "tc_rm_unavailable",
  });
  expect(having(fixture)).toEqual([]);
});

test("a standby stores its registry when it becomes the owner, and registers", async () => {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1"], join: () => ["a1", "b1"] });
  const [old, kept] = ["old", "kept"].map((backendHash) => ({ ...pair, backendHash }));
  for (const one of [old, kept]) await fixture.run(fixture.node("a1").register({ ...one }));
  await fixture.run(fixture.stop("a1"));
  await fixture.run(fixture.start("a2", { passive: true }));
  await fixture.run(fixture.node("b1").unregister({ ...old }));
  await fixture.run(fixture.node("b1").register(pair));
  await fixture.takeOver("a2");
  await fixture.until(() => having(fixture, own("a2")).length === 2, 0);
  for (const name of fixture.running) fixture.abort(name);
  await fixture.run(fixture.start("a1"));
  expect([...fixture.node("a1").backends().keys()]).toEqual(["island-a", "island-b", "kept", "pg"]);
  expect(fixture.node("a1").backends().get("island-a")).toEqual(["a1", "a2"].map(endpointOf));
});

test("an island's registration is repeated after a second where it failed", async () => {
  const fixture = new Islands({ servers: three });
  fixture.intercept = ({ name, to }) => {
    if (name === "tc.rm.register" && to === "c1") throw new Error("busy");
  };
  await fixture.run(Promise.all(three.map((name) => fixture.start(name))));
  await fixture.clock.advance(5_000);
  expect(having(fixture, own("a1"))).toEqual(["a1", "b1"]);
  fixture.intercept = undefined;
  await fixture.until(() => having(fixture, own("a1")).length === 3, 1_000);
});

test("a backend is removed on all members that respond, whatever endpoints each has", async () => {
  const fixture = await Islands.bootstrapped({ servers: three });
  await fixture.run(fixture.node("a1").register(pair));
  await fixture.node("b1").register({ ...pair, endpoint: "https://pg2.test", replicate: "1" });
  fixture.abort("c1");
  await fixture.run(fixture.node("a1").forget("pg"));
  expect(fixture.running.filter((name) => fixture.node(name).backends().has("pg"))).toEqual([]);
  expect(eventsOf(fixture, "tc.rm.forget.failed")).toHaveLength(1);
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
    "missing_backend_hash",
    "invalid_backend_hash",
    "missing_endpoint",
    "invalid_endpoint",
  ]);
});
