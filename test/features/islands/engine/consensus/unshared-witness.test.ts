/** A witness's URL may lead to another store on one server, as when a mount is missing. */
import { expect, test } from "vitest";
import { islandProblems } from "../../../../../src/features/islands/api/island-health.ts";
import { MemoryStore } from "../../../../../src/storage/memory/memory-store.ts";
import { hashOf, Islands } from "../../../../support/islands.ts";

test.each(["a1", "b1"])("every island names %s while it finds another store", async (faulty) => {
  const servers = ["a1", "b1"];
  let isMounted = true;
  const openWitness = async (url: string) => ({ store: new MemoryStore(), url, place: url });
  const island = () => (isMounted ? {} : { openWitness });
  const fixture = await Islands.bootstrapped({ servers, witness: true, island });
  const statusesAfterRestart = async () => {
    fixture.abort(faulty);
    await fixture.run(fixture.start(faulty));
    await fixture.clock.advance(15_000);
    return await Promise.all(servers.map((server) => fixture.engine(server).islands.status({})));
  };

  isMounted = false;
  for (const status of await statusesAfterRestart()) {
    expect(status.witnesses).toMatchObject([{ silentTo: [hashOf(faulty)] }]);
    const fixes = islandProblems(status).map(({ fix }) => fix);
    expect(fixes).toContainEqual(expect.stringContaining("the same store on every server"));
  }
  const warnings = fixture.logs.filter(({ event }) => event === "tc.witness.silent");
  expect(warnings).toMatchObject([{ server: faulty, level: "warn" }]);

  isMounted = true;
  expect((await statusesAfterRestart()).flatMap(islandProblems)).toEqual([]);
});
