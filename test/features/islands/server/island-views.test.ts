/** Explanations, gauges and probes of real islands. */
import { expect, test } from "vitest";
import { probeIslands } from "../../../../src/features/diagnostics/cli/check/probes.ts";
import { serverFindings } from "../../../../src/features/diagnostics/cli/doctor/server-findings.ts";
import { LockdMetrics } from "../../../../src/features/telemetry/server/lockd-metrics.ts";
import { setIslandGauges } from "../../../../src/features/telemetry/server/sampled-gauges.ts";
import { overviewText } from "../../../../src/features/watch/cli/top.ts";
import { systemRandom } from "../../../../src/platform/random.ts";
import { IslandSites } from "../../../support/served-islands.ts";
import { until } from "../../../support/until.ts";

test("a user of one island sees the other's part, and the cluster", async (context) => {
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  await sites.startAll({ "tc-require-spiffe": "true" });
  const user = sites.client(0, sites.site(0).clientBundle);
  const other = sites.client(1);
  const txnId = systemRandom().xid();
  const lease = await until(() =>
    other.acquire({ key: "k", owner: "far", txnId, txnLocal: false }),
  );
  // A busy machine may be between two leaders.
  await until(() => other.update(lease, Buffer.from("{}")));
  const txn = await until(() => user.transactions.explain({ txnId }));
  expect(txn.islands?.map(({ state }) => state)).toEqual(["nothing", "pending"]);
  expect(txn.participants).toContainEqual(
    expect.objectContaining({ key: "k", now: "staged", owner: undefined }),
  );

  const overview = await until(async () => {
    const found = await user.observation.overview({});
    expect(overviewText(found)).toMatch(/^2 islands, the only voter responds, leader https/m);
    return found;
  });
  const metrics = new LockdMetrics({ version: "0", profiling: false, defaultNamespace: "default" });
  const page = async (of: typeof overview | undefined): Promise<string> =>
    (await metrics.text(false, async () => setIslandGauges(metrics, of))).body;
  expect(await page(overview)).toMatch(
    /^lockd_tc_leader_known 1$.*^lockd_tc_voters_answering 1$/ms,
  );
  // A zero from a standby, or from a store that is no island, would raise alerts.
  for (const none of [undefined, { ...overview, islands: undefined }]) {
    expect(await page(none)).not.toMatch(/^lockd_tc_(leader_known|voters|island|mark)/m);
  }

  const fix = expect.stringContaining(`lockd tc vote ${sites.site(0).url} ${sites.site(1).url}`);
  expect((await probeIslands(user, {})).findings).toContainEqual({ status: "WARNING", text: fix });
  expect(await serverFindings({ label: "a", lockd: user, version: "0" })).toContainEqual(
    expect.objectContaining({ name: "islands", level: "warn", fix }),
  );
});
