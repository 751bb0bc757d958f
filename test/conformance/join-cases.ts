/** What joins a transaction by its id ends with it, on every transport and store. */
import { systemRandom } from "../../src/platform/random.ts";
import {
  changedKey,
  expectAllCells,
  type HeldKey,
  heldDelivery,
  heldKey,
  joinTable,
  type Processes,
  sentMessage,
  stateOf,
} from "./join-table.ts";
import { expect, json, type LockdFixture, test } from "./lockd-suite.ts";
import { identityOf, QueueFixture } from "./queue-fixture.ts";

const random = systemRandom();

/** The holder's own process joins. `join-suite.ts` adds another process, and renewals. */
export function joinCases(fixture: LockdFixture): void {
  joinCasesBetween({ holder: fixture, joiner: fixture });
}

export function joinCasesBetween(processes: Processes): void {
  for (const [source, cells] of Object.entries(joinTable)) {
    test(`what joins ${source} ends with it`, async () => {
      const runs = cells.map(
        ({ name, begin }) => [name, begin(processes).then((cell) => cell.end())] as const,
      );
      await expectAllCells(runs);
    });
  }
  jobStateCases(processes);
  exceptionCases(processes);
}

function jobStateCases({ holder, joiner }: Processes): void {
  const byId = (state: string) => (key: HeldKey) =>
    joiner.lockd.transactions.decide({ txnId: key.txnId, state });
  const endings: Record<string, [end: (key: HeldKey) => Promise<unknown>, effects: number]> = {
    "a release": [(key) => key.release(), 1],
    "an update that releases": [(key) => key.updateAndRelease(), 1],
    "a commit by id": [byId("commit"), 1],
    "a rollback": [(key) => key.release({ rollback: true }), 0],
    "a rollback by id": [byId("rollback"), 0],
  };

  async function run(end: (key: HeldKey) => Promise<unknown>, effects: number): Promise<void> {
    const testQueue = new QueueFixture(holder);
    await testQueue.put();
    const job = await testQueue.take({ withState: true });
    await holder.lockd.update(stateOf(job), json({ step: 1 }));
    const key = await changedKey(joiner, job.txnId);
    await end(key);
    expect(await key.effects(holder)).toBe(effects);
    expect(await holder.leasedText(stateOf(job))).toBe('{"step":1}');
    await holder.lockd.update(stateOf(job), json({ step: 2 }));
    await testQueue.queues.nack(identityOf(job));

    // Now an earlier delivery has left the state, and this one has not changed it.
    const again = await testQueue.take({ withState: true });
    await end(await changedKey(joiner, again.txnId));
    expect(await holder.leasedText(stateOf(again))).toBe('{"step":2}');
    await testQueue.ack(again);
    expect(await holder.publicText(stateOf(again).key)).toBeUndefined();
    await testQueue.expectEmpty();
  }

  test("a job's state lasts until its ack, however another key ends under its id", async () => {
    const runs = Object.entries(endings).map(([name, ending]) => [name, run(...ending)] as const);
    await expectAllCells(runs);
  });
}

/** Where an ending leaves a part alone. Correct programs rely on each of these. */
function exceptionCases({ holder, joiner }: Processes): void {
  const commitById = async (txnId: string) => {
    const { state } = await joiner.lockd.transactions.decide({ txnId, state: "commit" });
    expect(state).toBe("commit");
  };

  test("a plain release of an unchanged key decides nothing", async () => {
    for (const chosenId of [undefined, random.xid()]) {
      const key = await heldKey(holder, chosenId);
      const message = await sentMessage(joiner, key.txnId);
      await key.release();
      expect([await key.isHeld(), await message.effects(holder)]).toEqual([false, 0]);
      await commitById(key.txnId);
      expect(await message.effects(holder)).toBe(1);
    }
  });

  test("a plain release of an unchanged key leaves a joined key to its holder", async () => {
    const key = await heldKey(holder);
    const joined = await changedKey(joiner, key.txnId);
    await key.release();
    expect([await joined.isHeld(), await joined.effects(holder)]).toEqual([true, 0]);
    await joined.release();
    expect(await joined.effects(holder)).toBe(1);
  });

  test("a plain delivery's ack commits no joined key, nor the messages beside it", async () => {
    for (const withState of [false, true]) {
      const job = await heldDelivery(holder, { withState });
      const key = await changedKey(joiner, job.txnId);
      const parts = [job, key, await sentMessage(joiner, job.txnId)];
      const effects = () => Promise.all(parts.map((part) => part.effects(holder)));
      await job.commit();
      expect([await key.isHeld(), await effects()]).toEqual([true, [1, 0, 0]]);
      await key.release();
      expect(await effects()).toEqual([1, 1, 1]);
    }
  });

  test("an ack does not end the plain lease whose id it has", async () => {
    const key = await changedKey(holder);
    const job = await heldDelivery(joiner, { txnId: key.txnId });
    await job.commit();
    expect(await job.effects(holder)).toBe(1);
    expect([await key.isHeld(), await key.effects(holder)]).toEqual([true, 0]);
    await key.renew();
    await key.change();
    await key.release();
    expect(await key.effects(holder)).toBe(1);
  });

  test("a commit by id leaves the first holder alone", async () => {
    const firstHolders = [
      () => changedKey(holder),
      () => heldDelivery(holder),
      () => heldDelivery(holder, { withState: true }),
    ];
    for (const take of firstHolders) {
      const first = await take();
      const message = await sentMessage(joiner, first.txnId);
      await commitById(first.txnId);
      expect([await first.effects(holder), await message.effects(holder)]).toEqual([0, 1]);
      await first.renew();
      await first.commit();
      expect([await first.effects(holder), await message.effects(holder)]).toEqual([1, 1]);
    }
  });
}
