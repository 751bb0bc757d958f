/** What a query must never show. */
import { expect, json, type LockdFixture, test } from "./lockd-suite.ts";
import { Dataset } from "./query-cases.ts";

/** Adds a queue whose message has a published state, and one whose message with a state is dead. */
export async function addQueueStates({ namespace, lockd }: Dataset): Promise<void> {
  for (const [queue, maxAttempts] of [
    ["alive", 5],
    ["dead", 1],
  ] as const) {
    const at = { namespace, queue };
    await lockd.queues.enqueue(
      { ...at, maxAttempts, visibilityTimeoutSeconds: 600 },
      json({ n: 1 }),
    );
    const request = { ...at, owner: "w", waitSeconds: 120, withState: true };
    const [delivery] = await lockd.queues.dequeue(request);
    if (delivery?.state === undefined) throw new Error("no delivery with a state");
    const { messageId, leaseId, fencingToken, txnId, metaEtag, state } = delivery;
    const key = `q/${queue}/state/${messageId}`;
    await lockd.update({ namespace, key, ...state }, json({ n: 1 }));
    await lockd.queues.nack({
      ...at,
      messageId,
      leaseId,
      fencingToken,
      txnId,
      metaEtag,
      stateLeaseId: state.leaseId,
      stateFencingToken: state.fencingToken,
    });
    // The state can be read by its key, but no query finds it.
    const stored = await lockd.get({ namespace, key, public: true });
    if (queue === "alive") expect(stored.exists).toBe(true);
  }
  await lockd.queues.dequeue({ namespace, queue: "dead", owner: "w", waitSeconds: -1 }).then(
    () => expect.unreachable("a dead letter was delivered"),
    () => undefined,
  );
}

export function eligibilityCases(fixture: LockdFixture): void {
  test("what is staged, rolled back or never published is not there", async () => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("doc", { s: "old" });
    const lease = await dataset.lease("doc");
    await dataset.lockd.update(lease, json({ s: "new" }));
    expect([await dataset.keys("/s=old"), await dataset.keys("/s=new")]).toEqual([["doc"], []]);
    await dataset.lockd.release(lease);
    expect([await dataset.keys("/s=old"), await dataset.keys("/s=new")]).toEqual([[], ["doc"]]);
    const undone = await dataset.lease("undone");
    await dataset.lockd.update(undone, json({ s: "new" }));
    await dataset.lockd.release({ ...undone, rollback: true });
    await dataset.lease("only-leased");
    expect(await dataset.keys()).toEqual(["doc"]);
  });

  test("a removed key is gone at once, and back when it is published again", async () => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("doc", { n: 1 });
    await dataset.remove("doc");
    expect([await dataset.keys(), (await dataset.rows()).rows]).toEqual([[], []]);
    await dataset.commit("doc", { n: 2 });
    expect(await dataset.keys("/n=2")).toEqual(["doc"]);
  });

  test("a hidden key is gone from queries only", async () => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("doc", { n: 1 });
    await dataset.hide("doc", true);
    expect(await dataset.keys()).toEqual([]);
    const { namespace } = dataset;
    expect((await dataset.lockd.get({ namespace, key: "doc", public: true })).exists).toBe(true);
    await dataset.hide("doc", false);
    expect(await dataset.keys()).toEqual(["doc"]);
  });

  test("keys of queues and diagnostics are never shown", async () => {
    const dataset = await Dataset.scanned(fixture);
    const internal = ["q/jobs/state/1", "q/jobs/msg/1", "lockd-diagnostics/x"];
    const ordinary = ["q/jobs", "q/jobs/states/1", "lockd-diagnostics"];
    for (const key of [...internal, ...ordinary]) await dataset.commit(key, { n: 1 });
    expect(await dataset.keys()).toEqual([...ordinary].sort());
    expect(await dataset.keys("/n=1")).toEqual([...ordinary].sort());
  });

  test("messages, their states and dead letters are never shown", async () => {
    const dataset = await Dataset.scanned(fixture);
    await dataset.commit("doc", { n: 1 });
    await addQueueStates(dataset);
    expect([await dataset.keys(), await dataset.keys("/n=1")]).toEqual([["doc"], ["doc"]]);
    expect((await dataset.rows()).rows.map(({ key }) => key)).toEqual(["doc"]);
  });

  test("a query never leaves its namespace", async () => {
    const one = await Dataset.scanned(fixture);
    const other = await Dataset.scanned(fixture);
    await one.commit("same", { in: "one" });
    await other.commit("same", { in: "other" });
    expect((await one.rows()).rows.map(({ doc }) => doc)).toEqual(['{"in":"one"}']);
    expect((await other.rows()).rows.map(({ doc }) => doc)).toEqual(['{"in":"other"}']);
  });
}
