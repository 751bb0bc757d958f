/** The cells of the failover matrix that the full tier has time for. */
import { afterAll, expect, test } from "vitest";
import { Column } from "./matrix.ts";
import { scenarios } from "./scenarios.ts";
import { topologies } from "./topologies.ts";

const column = new Column(topologies.disk);
afterAll(() => column.close());

test.for([
  "the leader dies after deciding; the client does nothing",
  "the owner dies after a queue's decision: stateful, mixed rollback",
])("on two islands with standbys and a witness, %s", async (title) => {
  const scenario = scenarios.find((one) => one.title === title) ?? expect.unreachable(title);
  const cell = await column.run(scenario);
  if (cell.kind === "failed") throw new Error(`see ${cell.directory}`, { cause: cell.error });
  expect(cell.kind).toBe("passed");
});
