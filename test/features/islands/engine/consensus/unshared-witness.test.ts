/** A witness's URL may lead to another store on one server, as when a mount is missing. */
import { expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { MemoryStore } from "../../../../../src/storage/memory/memory-store.ts";
import { hashOf, Islands } from "../../../../support/islands.ts";

test("every island names the one that finds another store, until that is corrected", async () => {
  const servers = ["a1", "b1"];
  let isMounted = true;
  const openWitness = async (url: string) => ({ store: new MemoryStore(), url, place: url });
  const island = () => (isMounted ? {} : { openWitness });
  const fixture = await Islands.bootstrapped({ servers, witness: true, island });
  const statusesAfterRestart = async () => {
    fixture.abort("b1");
    await fixture.run(fixture.start("b1"));
    await fixture.clock.advance(15_000);
    return await Promise.all(servers.map((server) => fixture.engine(server).islands.status({})));
  };

  isMounted = false;
  for (const status of await statusesAfterRestart()) {
    expect(status.witnesses).toMatchObject([{ silentTo: [hashOf("b1")] }]);
    const fixes = islandProblems(status).map(({ fix }) => fix);
    expect(fixes).toContainEqual(expect.stringContaining("the same store on every server"));
  }
  const warnings = fixture.logs.filter(({ event }) => event === "tc.witness.silent");
  expect(warnings).toMatchObject([{ server: "b1", level: "warn" }]);

  isMounted = true;
  expect((await statusesAfterRestart()).flatMap(islandProblems)).toEqual([]);
});
