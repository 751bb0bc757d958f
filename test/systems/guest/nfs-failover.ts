/** Rows of the failover matrix, on two islands whose stores and witness are on NFS. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { Column } from "../../failover/matrix.ts";
import { scenarios } from "../../failover/scenarios.ts";
import { topologies } from "../../failover/topologies.ts";
import { rootOn, startNfs } from "./machines.ts";
import { check } from "./shell.ts";

const titles = [
  "a follower forwards a decision",
  "the leader dies while transactions are pending",
  "the leader dies after deciding; the client does nothing",
];

await startNfs();
const column = new Column("NFS", {
  ...topologies.directory,
  mount: "/mnt/v4.2",
  // An island's two servers are on different machines, so a takeover reads through another cache.
  launcherOf: (server) => rootOn(server.endsWith("1") ? "a" : "b"),
  // Four servers share the guest's slow core, and would lose the matrix's short leases.
  env: { LOCKD_TEST_TC_LEASE_TTL: "10s", LOCKD_HA_LEASE_TTL: "15s" },
});
for (const title of titles) {
  await check(`v4.2: ${title}`, async () => {
    const scenario = scenarios.find((row) => row.title === title);
    const cell = await column.run(scenario ?? assert.fail("the matrix has no such row"));
    if (cell.kind === "failed") throw cell.error;
    assert.equal(cell.kind, "passed");
  });
}
await column.close();
for (const store of ["a", "b", "witness"]) {
  assert.notDeepEqual(globSync(`/srv/export/*/store-${store}/*`), [], `${store} was not on NFS`);
}
