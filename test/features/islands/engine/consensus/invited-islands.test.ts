/** The settings that `lockd tc init` and `lockd tc join TOKEN` give to their islands. */
import { expect, test } from "vitest";
import { hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";

const configOf = async (rig: Islands, server: string) =>
  (await rig.engine(server).islands.status({})).config;

const votersOf = async (rig: Islands, server: string) =>
  (await configOf(rig, server))?.voters.map(({ backendHash, store }) => backendHash ?? store);

/** `first` ran `init` with a witness, and the others have joined it. */
function invitedBy(first: string): Islands {
  return new Islands({
    servers: ["a1", "b1", "c1"],
    join: (name) => [...new Set([name, first])],
    island: (name) => (name === first ? { witness: witnessUrl } : { onlyJoins: true }),
  });
}

test.each([
  ["a1", "b1"],
  ["b1", "a1"],
])("%s adds its witness once %s is admitted; a third island has no vote", async (first, second) => {
  const rig = invitedBy(first);
  await rig.run(rig.start(first));
  await rig.untilConverged();
  expect(await votersOf(rig, first)).toEqual([hashOf(first)]);
  for (const name of [second, "c1"]) {
    await rig.run(rig.start(name));
    await rig.untilConverged();
    await rig.until(async () => (await votersOf(rig, name))?.length === 3);
    expect(await votersOf(rig, name)).toEqual([hashOf(first), hashOf(second), witnessUrl]);
  }
});

test("voters that an operator has named stay as they are", async () => {
  const rig = invitedBy("a1");
  await rig.run(rig.start("a1"));
  await rig.untilConverged();
  await rig.run(rig.engine("a1").islands.nameVoters({ voters: [{ backendHash: hashOf("a1") }] }));
  await rig.run(rig.start("b1"));
  await rig.untilConverged();
  await rig.clock.advance(20_000);
  expect(await votersOf(rig, "a1")).toEqual([hashOf("a1")]);
});

test("an island that only joins bootstraps no cluster, although it comes first", async () => {
  // The first island has lost its store, and waits for c1, which the newcomer does not know.
  const rig = new Islands({
    servers: ["a1", "b1", "c1"],
    join: (name) => (name === "b1" ? ["a1", "b1", "c1"] : [name, "b1"]),
    island: (name) => ({ onlyJoins: name !== "b1" }),
  });
  await rig.run(Promise.all([rig.start("a1"), rig.start("b1")]));
  await rig.clock.advance(20_000);
  expect([await configOf(rig, "a1"), await configOf(rig, "b1")]).toEqual([undefined, undefined]);
  await rig.run(rig.start("c1"));
  await rig.untilConverged();
  expect((await configOf(rig, "a1"))?.islands).toEqual(["b1", "a1", "c1"].map(hashOf));
});
