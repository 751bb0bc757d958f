/** The settings that `lockd tc init` and `lockd tc join TOKEN` give to their islands. */
import { expect, test } from "vitest";
import { hashOf, Islands, witnessUrl } from "../../../../support/islands.ts";

const configOf = async (fixture: Islands, server: string) =>
  (await fixture.engine(server).islands.status({})).config;

const votersOf = async (fixture: Islands, server: string) =>
  (await configOf(fixture, server))?.voters.map(({ backendHash, store }) => backendHash ?? store);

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
  const fixture = invitedBy(first);
  await fixture.run(fixture.start(first));
  await fixture.untilConverged();
  expect(await votersOf(fixture, first)).toEqual([hashOf(first)]);
  for (const name of [second, "c1"]) {
    await fixture.run(fixture.start(name));
    await fixture.untilConverged();
    await fixture.until(async () => (await votersOf(fixture, name))?.length === 3);
    expect(await votersOf(fixture, name)).toEqual([hashOf(first), hashOf(second), witnessUrl]);
  }
});

test("voters that an operator has named stay as they are", async () => {
  const fixture = invitedBy("a1");
  await fixture.run(fixture.start("a1"));
  await fixture.untilConverged();
  await fixture.run(
    fixture.engine("a1").islands.nameVoters({ voters: [{ backendHash: hashOf("a1") }] }),
  );
  await fixture.run(fixture.start("b1"));
  await fixture.untilConverged();
  await fixture.clock.advance(20_000);
  expect(await votersOf(fixture, "a1")).toEqual([hashOf("a1")]);
});

test("an island that only joins bootstraps no cluster, although it comes first", async () => {
  // The first island has lost its store, and waits for c1, which the newcomer does not know.
  const fixture = new Islands({
    servers: ["a1", "b1", "c1"],
    join: (name) => (name === "b1" ? ["a1", "b1", "c1"] : [name, "b1"]),
    island: (name) => ({ onlyJoins: name !== "b1" }),
  });
  await fixture.run(Promise.all([fixture.start("a1"), fixture.start("b1")]));
  await fixture.clock.advance(20_000);
  expect([await configOf(fixture, "a1"), await configOf(fixture, "b1")]).toEqual([
    undefined,
    undefined,
  ]);
  await fixture.run(fixture.start("c1"));
  await fixture.untilConverged();
  expect((await configOf(fixture, "a1"))?.islands).toEqual(["b1", "a1", "c1"].map(hashOf));
});
