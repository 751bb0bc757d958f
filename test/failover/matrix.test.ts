/** The cells of the failover matrix that every run of CI has. The rotation has all. */
import { afterAll, expect, test } from "vitest";
import { Column } from "./matrix.ts";
import { scenarios } from "./scenarios.ts";
import { topologies } from "./topologies.ts";

const column = new Column("disk", topologies.disk);
afterAll(() => column.close());

// The column itself repeats a scenario that times out.
const options = { retry: 0 };

test.for([
  "the leader dies after deciding; the client does nothing",
  "the owner dies after a queue's decision: stateful, mixed rollback",
  "a message's stale lease after the leader dies: rollback",
  "a message's stale lease after the leader dies: expiry",
  "a rolling upgrade from the last release under load",
])("on two islands with standbys and a witness, %s", options, async (title) => {
  const scenario = scenarios.find((one) => one.title === title) ?? expect.unreachable(title);
  const cell = await column.run(scenario);
  if (cell.kind === "failed") throw new Error(`see ${cell.directory}`, { cause: cell.error });
  expect(cell.kind).toBe("passed");
});
