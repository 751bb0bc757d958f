import { expect, it } from "vitest";
import { connect } from "../../../src/cli/connection/connect.ts";
import { decideAtLeader } from "../../../src/cli/txn/decide-across.ts";
import { mintTxnId } from "../../../src/sdk/txn/own-txn.ts";
import { IslandSites } from "../../support/served-islands.ts";
import { until } from "../../support/until.ts";

it("a decision sent to the leader still means the keys of the island that was asked", async (context) => {
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  await sites.startAll();
  const leader = await until(async () => {
    const { leaderEndpoint } = await sites.client(0).islands.status({});
    return leaderEndpoint ?? Promise.reject(new Error("no leader"));
  });
  const { url, directory } = sites.site(leader === sites.site(0).url ? 1 : 0);
  const env = { LOCKD_CONFIG_DIR: directory };
  const input = { flags: { server: url }, typed: new Set(["server"]), env, takesTcBundle: true };
  const connection = await connect(input);
  context.onTestFinished(() => connection.lockd.close());
  const { backendHash } = await connection.lockd.islands.status({});

  const txnId = mintTxnId(Date.now());
  const request = { txnId, state: "pending", participants: [{ namespace: "default", key: "a" }] };
  await until(async () => {
    const result = await decideAtLeader({ input, connection }, leader, request, {});
    expect(result).toEqual({ txnId, state: "pending" });
  });
  const { participants } = await connection.lockd.transactions.explain({ txnId });
  expect(participants).toMatchObject([{ key: "a", backendHash }]);
});
