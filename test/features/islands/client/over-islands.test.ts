/** Transactions of the library over two islands and a witness, in virtual time. */
import { describe, expect, test } from "vitest";
import { permissionsFor } from "../../../../src/api/access.ts";
import { apiErrorOf, failure, LockdTransportError } from "../../../../src/api/errors.ts";
import type { LockdCall } from "../../../../src/api/lockd.ts";
import { txnCalls } from "../../../../src/api/operations/transactions.ts";
import type { LockdClient, Transaction } from "../../../../src/client/types.ts";
import { pause } from "../../../../src/platform/pause.ts";
import { lostResponse, sessionFixture } from "../../../client/leases/session-fixture.ts";
import { hashOf, Islands } from "../../../support/islands.ts";
import { centsAt, clientOf, type Decide, founded } from "./islands-fixture.ts";

const owner = { owner: "w", waitMs: "none" } as const;

describe("atomicity", () => {
  test.each([true, false])("for keys, attachments, messages and state: %s", async (commits) => {
    const { fixture, here, there } = await founded();
    await there.client.enqueue("in", "1");
    await there.client.enqueue("steps", "2");
    const work = async (tx: Transaction) => {
      const far = tx.on(there.client);
      await (await tx.acquire("account")).save({ cents: 1 });
      await (await far.acquire("report")).attachments.attach({ name: "pdf", body: "text" });
      await far.dequeue("in");
      await (await far.dequeueWithState("steps"))?.state.save({ step: 1 });
      await far.enqueue("out", "3");
      expect((await there.client.txn.list()).transactions).toMatchObject([{ shared: true }]);
      if (!commits) throw new Error("no");
    };
    const done = fixture.run(here.client.transaction(work, { islands: true }));
    await (commits ? done : expect(done).rejects.toThrow(/^no$/));
    await fixture.clock.advance(5_000);
    const has = async (queue: string) => (await there.client.dequeue(queue, owner)) !== null;
    expect([await has("in"), await has("steps"), await has("out")]).toEqual(
      commits ? [false, false, true] : [true, true, false],
    );
    expect(await centsAt(here)).toBe(commits ? 1 : 0);
    const attached = await there.client
      .publicAttachments("report")
      .list()
      .catch(() => []);
    expect(attached).toHaveLength(commits ? 1 : 0);
    expect((await there.client.txn.list()).transactions).toEqual([]);
  });

  test("enqueues that are not awaited take part, and name their islands", async () => {
    const { fixture, leader, other, here, there } = await founded();
    const work = async (tx: Transaction) => {
      void tx.enqueue("out", "1");
      void tx.on(there.client).enqueue("out", "2");
    };
    await fixture.run(here.client.transaction(work, { islands: true }));
    const hashes = here.decisions.at(-1)?.participants?.map(({ backendHash }) => backendHash);
    expect(hashes).toEqual([hashOf(leader), hashOf(other)]);
    expect(await there.client.dequeue("out", owner)).not.toBeNull();
  });

  test("a function that only passes on its id commits what joins on another island", async () => {
    const { fixture, here, there } = await founded();
    const work = ({ txnId }: Transaction) => there.client.enqueue("out", "1", { txnId });
    await fixture.run(here.client.transaction(work, { islands: true }));
    expect(await there.client.dequeue("out", owner)).not.toBeNull();
  });

  test("a local transaction commits what has joined it as a distributed one", async () => {
    const { fixture, here } = await founded();
    const work = ({ txnId }: Transaction) => here.client.enqueue("out", "1", { txnId });
    await fixture.run(here.client.transaction(work));
    expect(await here.client.dequeue("out", owner)).not.toBeNull();
  });

  test("a key that was only read on another island is released", async () => {
    const { fixture, here, there } = await founded();
    const work = async (tx: Transaction) => {
      await tx.on(there.client).acquire("rates");
      await (await tx.acquire("account")).save({ cents: 1 });
    };
    await fixture.run(here.client.transaction(work, { islands: true }));
    await there.client.acquire({ ...owner, key: "rates", ttlMs: 1_000 });
  });
});

describe("the commit", () => {
  test("goes on at another island when the leader is killed", async () => {
    const { fixture, leader, here, there, runs, transfer } = await founded({
      servers: ["a1", "b1", "c1"],
    });
    await fixture.run(transfer(() => fixture.abort(leader)));
    expect([await centsAt(there), runs.count]).toEqual([5, 1]);
    await fixture.run(fixture.start(leader));
    await fixture.until(async () => (await centsAt(here)) === -5);
  });

  test("goes on at another island when the first one hangs", async () => {
    const { fixture, here, there, transfer } = await founded();
    here.decide = () => new Promise(() => {});
    await fixture.run(transfer(), 1_500);
    expect([await centsAt(here), await centsAt(there)]).toEqual([-5, 5]);
  });

  test("is kept open without a leader while it holds only messages", async () => {
    const { fixture, leader, there } = await founded({ leaseMs: 15_000 });
    fixture.abort(leader);
    const work = async (tx: Transaction) => {
      await tx.enqueue("out", "1");
      await pause(fixture.clock, 5_000, undefined);
    };
    await fixture.run(there.client.transaction(work, { islands: true, ttlMs: 3_000 }), 6_000);
    expect(there.decisions[0]).toMatchObject({ state: "pending", clusterId: expect.any(String) });
    expect(await there.client.dequeue("out", owner)).not.toBeNull();
  });

  test("by its id needs no leader if it names the cluster", async () => {
    const { fixture, leader, there } = await founded();
    const { txn, tc } = there.client;
    const txnId = fixture.txnId();
    const { config } = await tc.islands();
    fixture.abort(leader);
    await expect(fixture.run(txn.commit({ txnId }))).rejects.toMatchObject({
      code: "tc_not_leader",
    });
    const result = await fixture.run(txn.commit({ txnId, clusterId: config?.clusterId }));
    expect(result.state).toBe("commit");
  });

  test("stands when a participant cannot be reached", async () => {
    const { fixture, other, here, runs, transfer } = await founded();
    await fixture.run(transfer(() => fixture.abort(other)));
    expect([await centsAt(here), runs.count]).toEqual([-5, 1]);
  });

  test("has an unknown outcome when no response comes, and nothing runs again", async () => {
    const { fixture, here, there, runs, transfer } = await founded();
    here.decide = (request) => here.real(request).then(() => Promise.reject(lostResponse()));
    there.decide = () => Promise.reject(apiErrorOf("unauthorized", "who", { status: 401 }));
    await expect(fixture.run(transfer())).rejects.toMatchObject({
      outcomeUnknown: true,
      message: expect.stringContaining("txn.replay"),
    });
    expect([await centsAt(here), await centsAt(there), runs.count]).toEqual([-5, 5, 1]);
  });

  test("that meets a rollback runs the function again", async () => {
    const { fixture, here, there, runs, transfer } = await founded();
    await fixture.run(transfer((tx) => tx.attempt > 1 || there.client.txn.rollback(tx)));
    expect([await centsAt(here), await centsAt(there), runs.count]).toEqual([-5, 5, 2]);
  });

  test.each([
    "is a local one here, and the call says otherwise",
    "is already decided: the votes are cast",
    // A 0.2.0 island that was forced or restored against the votes says this to every request.
    "is already decided: rollback",
  ])("is not taken for a rollback when its repetition is refused: %s", async (text) => {
    const { fixture, here, there, runs, transfer } = await founded();
    const refuse: Decide = ({ txnId }) =>
      Promise.reject(failure("txn_conflict", `transaction ${txnId} ${text}`));
    here.decide = async (request) => {
      here.decide = refuse;
      await here.real(request);
      throw lostResponse();
    };
    there.decide = (request) =>
      pause(fixture.clock, 4_000, undefined).then(() => there.real(request));
    await fixture.run(transfer());
    here.decide = (request) => here.real(request).then(() => refuse(request));
    there.decide = refuse;
    await expect(fixture.run(transfer())).rejects.toMatchObject({ outcomeUnknown: true });
    expect([await centsAt(here), await centsAt(there), runs.count]).toEqual([-10, 10, 2]);
  });

  test("is not confirmed by an island that was forced against the votes", async () => {
    const { fixture, leader, here, there, runs } = await founded({ witness: false });
    await here.client.tc.vote({ voters: [{ backendHash: hashOf(leader) }] });
    here.decide = (request) =>
      pause(fixture.clock, 4_000, undefined).then(() => here.real(request));
    const work = async (tx: Transaction) => {
      runs.count += 1;
      await (await tx.acquire("account")).mutate("/cents=-5");
      await (await tx.on(here.client).acquire("account")).mutate("/cents=+5");
    };
    there.decide = async (request) => {
      there.decide = there.real;
      const { txnId = "" } = request;
      fixture.abort(leader);
      await there.client.txn.resolve({ txnId, state: "rollback", force: true });
      await fixture.start(leader);
      await fixture.elected();
      await here.real(request).catch(() => {});
      throw lostResponse();
    };
    const options = { islands: true, retries: 2, ttlMs: 120_000 };
    await fixture.run(there.client.transaction(work, options));
    expect([await centsAt(here), await centsAt(there), runs.count]).toEqual([5, 0, 1]);
  });

  test("is not confirmed by a store that has replaced the island's", async () => {
    const { fixture, here, there, transfer } = await founded();
    const { lockd: emptied } = sessionFixture();
    here.decide = (request) => emptied.transactions.decide(request);
    await fixture.run(transfer());
    expect([await centsAt(here), await centsAt(there)]).toEqual([-5, 5]);
  });
});

describe("a certificate that may not coordinate", () => {
  const caller: LockdCall["caller"] = {
    identity: "CN=user",
    nodeId: undefined,
    require: (needed) => {
      if (needed.some((one) => "role" in one)) throw failure("tc_forbidden", "not trusted");
    },
  };

  async function ordinary() {
    const made = await founded({ servers: ["a1", "b1", "c1"] });
    const { fixture, here, there, leader, other } = made;
    const decideAt =
      (name: string): Decide =>
      async (request) => {
        if (!fixture.running.includes(name)) throw new LockdTransportError("transport", "refused");
        caller?.require(permissionsFor(txnCalls.decide, request));
        return await fixture.engine(name).transactions.decide(request, { caller });
      };
    here.decide = decideAt(leader);
    there.decide = decideAt(other);
    return made;
  }

  test("commits by a release, also when the leader is killed", async () => {
    const { fixture, leader, here, there, transfer } = await ordinary();
    await fixture.run(transfer((tx) => tx.on(there.client).acquire("rates")));
    expect([await centsAt(here), await centsAt(there)]).toEqual([-5, 5]);
    await there.client.acquire({ ...owner, key: "rates", ttlMs: 1_000 });
    await fixture.run(transfer(() => fixture.abort(leader)));
    expect(await centsAt(there)).toBe(10);
  });

  test("does not wait for the release of a key on a frozen island", async () => {
    const { fixture, other, here } = await ordinary();
    const frozen = clientOf(fixture, other, { release: () => new Promise(() => {}) });
    const work = async (tx: Transaction) => {
      await tx.on(frozen.client).acquire("rates");
      await (await tx.acquire("account")).save({ cents: 1 });
    };
    await fixture.run(here.client.transaction(work, { islands: true }), 3_000);
    expect(await centsAt(here)).toBe(1);
  });

  test.each([true, false])("settles a message, however long it takes: %s", async (commits) => {
    const { fixture, here, there } = await ordinary();
    await there.client.enqueue("in", "1");
    const work = async (tx: Transaction) => {
      await tx.on(there.client).dequeueWithState("in");
      await tx.enqueue("out", "2");
      await pause(fixture.clock, 7_000, undefined);
      if (!commits) throw new Error("no");
    };
    const done = fixture.run(here.client.transaction(work, { islands: true, ttlMs: 3_000 }));
    await (commits ? done : expect(done).rejects.toThrow(/^no$/));
    await fixture.clock.advance(1_000);
    expect((await here.client.dequeue("out", owner)) !== null).toBe(commits);
    expect((await there.client.dequeue("in", owner)) === null).toBe(commits);
  });

  test("learns of a rollback that its release no longer reports", async () => {
    const { fixture, here, there, runs, transfer } = await ordinary();
    const overtake = async ({ txnId, attempt }: Transaction) => {
      if (attempt > 1) return;
      await here.real({ txnId, state: "rollback" });
      // The key remembers only its last few lost leases.
      for (let count = 0; count < 5; count += 1) {
        const ids = { txnId: fixture.txnId(), txnLocal: true };
        const lease = await here.client.acquire({ ...owner, ...ids, key: "account", ttlMs: 9_000 });
        await lease.save({ cents: 99 });
        await here.real({ ...ids, state: "rollback" });
      }
    };
    await fixture.run(transfer(overtake));
    expect([await centsAt(here), await centsAt(there), runs.count]).toEqual([-5, 5, 2]);
  });

  test("gets advice when it only enqueues", async () => {
    const { fixture, here } = await ordinary();
    const done = here.client.transaction((tx) => tx.enqueue("out", "1"), { islands: true });
    await expect(fixture.run(done)).rejects.toThrow("needs a TC client bundle");
  });

  test("may ask for an outcome only once it stands, and of this island alone", async () => {
    const { fixture, other, there, transfer } = await ordinary();
    const requested = { txnId: "", state: "commit" };
    await fixture.run(
      transfer(async ({ txnId }) => {
        requested.txnId = txnId;
        await expect(there.decide(requested)).rejects.toMatchObject({ code: "tc_forbidden" });
      }),
    );
    expect(await fixture.run(there.decide(requested))).toMatchObject({ state: "commit" });
    const participants = [{ namespace: "default", key: "k", backendHash: `not-${other}` }];
    const naming = there.decide({ ...requested, participants });
    await expect(naming).rejects.toMatchObject({ code: "tc_forbidden" });
  });
});

test("the function does not run again after a rollback that nobody confirmed", async () => {
  const { fixture, here, there, runs, transfer } = await founded();
  for (const site of [here, there]) site.decide = () => Promise.reject(lostResponse());
  const busy = failure("tc_unavailable", "no leader");
  await expect(fixture.run(transfer(() => Promise.reject(busy)))).rejects.toBe(busy);
  expect(runs.count).toBe(1);
});

describe("nothing is sent to", () => {
  const refuses = async (fixture: Islands, home: LockdClient, far: LockdClient, text: RegExp) => {
    const steps = [
      (tx: Transaction) => tx.on(far).acquire("account"),
      (tx: Transaction) => tx.on(far).enqueue("out", "1"),
      (tx: Transaction) => tx.on(far).dequeue("out", owner),
    ];
    for (const step of steps) {
      const work = async (tx: Transaction) => {
        await (await tx.acquire("account")).save({ cents: 1 });
        await step(tx);
      };
      await expect(fixture.run(home.transaction(work, { islands: true }))).rejects.toMatchObject({
        code: "not_one_cluster",
        message: expect.stringMatching(text),
      });
    }
    expect(await centsAt({ client: home })).toBe(0);
    expect((await far.txn.list()).transactions).toEqual([]);
    await far.acquire({ ...owner, key: "account", ttlMs: 1_000 });
  };

  test("a store without a server", async () => {
    const { fixture, here } = await founded();
    await refuses(fixture, here.client, sessionFixture().client, /no island; serve it with --self/);
  });

  test("an island of another cluster", async () => {
    const { fixture, here } = await founded();
    // The fixture's ids count its servers, so only a third one founds under another id.
    const stranger = await Islands.bootstrapped({ servers: ["x1", "y1", "c1"] });
    await refuses(fixture, here.client, clientOf(stranger, "c1").client, /different clusters/);
  });

  test("an island that the cluster has given up", async () => {
    const { fixture, leader, other, here, there } = await founded();
    fixture.down(other);
    const { islands } = fixture.engine(leader);
    await fixture.until(() => fixture.leader([leader]));
    await fixture.run(islands.nameVoters({ voters: [{ backendHash: hashOf(leader) }] }));
    await fixture.run(islands.remove({ backendHash: hashOf(other) }));
    await refuses(fixture, here.client, there.client, /do not both count the other/);
  });

  test("another client, unless the transaction is said to span islands", async () => {
    const { client } = sessionFixture();
    const work = async (tx: Transaction) => tx.on(sessionFixture().client);
    await expect(client.transaction(work)).rejects.toThrow("{ islands: true }");
  });
});

test("other transactions go on while no leader can be reached", async () => {
  const { fixture, leader, there } = await founded({ witness: false });
  fixture.abort(leader);
  await there.client.enqueue("in", "1");
  const work = async (tx: Transaction) => {
    await tx.enqueue("out", "2");
    await tx.dequeue("in");
    await (await tx.acquire("account")).save({ cents: 1 });
    await fixture.clock.advance(4_000);
  };
  await there.client.transaction(work, { ttlMs: 3_000 });
  expect(await centsAt(there)).toBe(1);
  expect(there.decisions.map(({ state }) => state)).toContain("pending");
});

test.each([true, undefined])(
  "an id is decided as it was acquired: txnLocal %s",
  async (txnLocal) => {
    const { fixture, there } = await founded();
    const { client } = there;
    const txnId = fixture.txnId();
    const lease = await client.acquire({ ...owner, key: "account", ttlMs: 9_000, txnId, txnLocal });
    await lease.save({ cents: 1 });
    expect((await client.txn.list()).transactions).toMatchObject([{ shared: txnLocal !== true }]);
    await fixture.run(client.txn.commit({ txnId }));
    expect(await centsAt(there)).toBe(1);
  },
);

test("resolve forces an outcome only when asked to, and the cluster can be inspected", async () => {
  const { fixture, leader, here, there } = await founded({ witness: false });
  expect(await here.client.tc.leader()).toMatchObject({ leaderEndpoint: `https://${leader}.test` });
  expect((await here.client.tc.clusterList()).endpoints).toHaveLength(2);
  expect((await here.client.tc.rmList()).backends).toHaveLength(2);
  await here.client.tc.vote({ voters: [{ backendHash: hashOf(leader) }] });
  const txnId = fixture.txnId();
  const lease = await there.client.acquire({ ...owner, key: "account", ttlMs: 90_000, txnId });
  await lease.save({ cents: 1 });
  fixture.abort(leader);
  const resolve = (force: boolean) =>
    fixture.run(there.client.txn.resolve({ txnId, state: "commit", force }));
  await expect(resolve(false)).rejects.toMatchObject({ code: "tc_unavailable" });
  expect(await resolve(true)).toEqual({ txnId, state: "commit", heuristic: true });
});
