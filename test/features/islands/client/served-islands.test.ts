/** The library against real servers that let only TC client certificates coordinate. */
import { expect, test } from "vitest";
import { silentLogger } from "../../../../src/client/calls/client-options.ts";
import { createClient, ForbiddenError } from "../../../../src/index.ts";
import { IslandSites } from "../../../support/served-islands.ts";
import { until } from "../../../support/until.ts";

test("an ordinary certificate commits keys and messages over two islands", async (context) => {
  const sites = await IslandSites.make(context, { count: 2, ownCas: true });
  await sites.startAll({ "tc-require-spiffe": "true" });
  const clientAt = (index: number) => {
    const { url, clientBundle } = sites.site(index);
    // On a busy machine a rollback may have to wait for an election.
    const patient = { closeTimeoutMs: 60_000 };
    const client = createClient({ endpoints: url, bundlePath: clientBundle, ...patient });
    context.onTestFinished(() => client.close());
    return client;
  };
  const east = clientAt(0);
  const west = clientAt(1);
  await expect(east.tc.leader()).rejects.toMatchObject({ code: "tc_forbidden" });
  await west.enqueue("orders", "5");
  await east.transaction(
    async (tx) => {
      const order = await tx.on(west).dequeue("orders");
      await (await tx.acquire("account")).save({ cents: Number(await order?.payload.text()) });
      await tx.on(west).enqueue("receipts", "paid");
    },
    { islands: true, ttlMs: 300_000, retries: 50 },
  );
  await until(async () => expect(await east.load("account")).toEqual({ cents: 5 }));
  expect(await (await west.dequeue("receipts", { owner: "w" }))?.payload.text()).toBe("paid");
  expect(await west.dequeue("orders", { owner: "w", waitMs: "none" })).toBeNull();
});

test("an ordinary certificate learns of what it has not committed", async (context) => {
  const sites = await IslandSites.make(context, { count: 2 });
  await sites.startAll({ "tc-require-spiffe": "true" });
  const { url, ca } = sites.site(0);
  const { pem: bundlePem } = await ca.client({ default: "rw" });
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (event: string) => void warnings.push(event) };
  await using own = createClient({ endpoints: url, bundlePem, logger });
  await using other = createClient({ endpoints: url, bundlePem });
  const joinedBy = (txnLocal: boolean) =>
    own.transaction(({ txnId }) => other.enqueue("out", "x", { txnId, txnLocal }));
  await joinedBy(true);
  expect(await Array.fromAsync(own.queues.peek("out"))).toHaveLength(1);
  await until(() => expect(joinedBy(false)).rejects.toBeInstanceOf(ForbiddenError));

  const lease = await own.acquire("k", { ttlMs: 300_000 });
  await until(() => own.enqueue("out", "y", { txnId: lease.txnId }));
  await lease.release();
  expect(warnings).toContain("client.queue.left_staged");
});
