import { existsSync, rmSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { systemRandom } from "../../src/platform/random.ts";
import { IslandSites } from "../support/served-islands.ts";
import { until } from "../support/until.ts";
import { Sandbox } from "./sandbox.ts";

test("with a witness, a commit survives a leader killed before sending it", async (context) => {
  const sandbox = new Sandbox();
  context.onTestFinished(() => sandbox.remove());
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  const servers = await Promise.all(
    sites.sites.map(({ directory }, index) => {
      const env = { LOCKD_TEST_FANOUT_GATE: directory, LOCKD_TEST_TC_LEASE_TTL: "1500ms" };
      return sites.spawn(sandbox, index, [], env);
    }),
  );
  await sites.untilJoined();
  await sites.addWitness();

  const txnId = systemRandom().xid();
  for (const { directory } of servers) writeFileSync(`${directory}/${txnId}.hold`, "");
  const clients = servers.map(({ clientBundle }, index) => sites.client(index, clientBundle));
  for (const client of clients) {
    const request = { key: "account", owner: "teller", txnId, txnLocal: false, ttlSeconds: 600 };
    const lease = await until(() => client.acquire(request));
    await until(() => client.update(lease, Buffer.from('{"cents":5}')));
  }
  const atGate = until(() => {
    const index = servers.findIndex(({ directory }) => existsSync(`${directory}/${txnId}.reached`));
    return index !== -1 && index;
  });
  const { transactions } = sites.client(0);
  const commit = () => transactions.decide({ txnId, state: "commit" }).then(() => atGate);
  const leader = await until(() => Promise.race([atGate, commit()]));
  servers[leader]?.child.kill("SIGKILL");
  const other = sites.site(1 - leader);
  rmSync(`${other.directory}/${txnId}.hold`);
  await until(async () => {
    expect(await clients[1 - leader]?.describe({ key: "account" })).toMatchObject({ version: 1 });
  });
});
