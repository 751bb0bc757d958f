/** Who and what may join a distributed transaction, and what binds it once it has. */
import { describe, expect, test } from "vitest";
import type { LockdCall } from "../../../../../src/api/lockd.ts";
import { callWith } from "../../../../support/callers.ts";
import { asServer, hashOf, Islands } from "../../../../support/islands.ts";
import { decide, participant, shown, stage } from "./steps.ts";

const body = Buffer.from("{}");
const owner = "o";
const forbidden = { code: "namespace_forbidden" };

async function threeIslands() {
  const fixture = await Islands.bootstrapped({ servers: ["a1", "b1", "c1"] });
  const leader = await fixture.elected();
  const [first = "", second = ""] = fixture.running.filter((name) => name !== leader);
  const txnId = fixture.txnId();
  const take = async (server: string, call?: LockdCall) => {
    const { queues } = fixture.engine(server);
    const at = { namespace: "in", queue: "q" };
    await fixture.run(queues.enqueue(at, body));
    const request = { ...at, owner, txnId, visibilityTimeoutSeconds: 10, waitSeconds: -1 };
    const [delivery] = await fixture.run(queues.dequeue(request, call));
    if (delivery === undefined) throw new Error("no delivery");
    return delivery;
  };
  const send = (server: string, namespace: string, call?: LockdCall) =>
    fixture.run(
      fixture.engine(server).queues.enqueue({ namespace, queue: "q", txnId }, body, call),
    );
  const queuesOf = async (server: string) =>
    (await fixture.run(fixture.engine(server).queues.list({}))).queues.map(
      ({ namespace }) => namespace,
    );
  return { fixture, txnId, servers: { leader, first, second }, take, send, queuesOf };
}

describe("rights", () => {
  const outsider = callWith({ own: "rw" });

  test.each([
    ["leader", "first"],
    ["first", "leader"],
    ["first", "second"],
  ] as const)("a change on the %s is safe from an outsider on the %s", async (home, away) => {
    const { fixture, txnId, servers, send } = await threeIslands();
    const lease = await stage(fixture, servers[home], txnId);
    const engine = fixture.engine(servers[away]);
    await expect(send(servers[away], "own", outsider)).rejects.toMatchObject(forbidden);
    // An acquire asks no other island, so only the leader itself refuses it.
    const acquired = fixture.run(
      engine.acquire({ namespace: "own", key: "k", owner, txnId }, outsider),
    );
    if (away === "leader") await expect(acquired).rejects.toMatchObject(forbidden);
    else {
      const own = await acquired;
      await expect(fixture.run(engine.update(own, body, outsider))).rejects.toMatchObject(
        forbidden,
      );
      const rollback = engine.release({ ...own, rollback: true }, outsider);
      await expect(fixture.run(rollback)).rejects.toMatchObject(forbidden);
    }
    await fixture.run(fixture.engine(servers[home]).release(lease, callWith({ default: "rw" })));
    expect(await shown(fixture, servers[home])).toBe(txnId);
  });

  test("the leader learns of each further namespace, and checks each certificate", async () => {
    const { servers, send } = await threeIslands();
    const both = callWith({ own: "rw", secret: "rw" });
    await send(servers.second, "own", both);
    await send(servers.first, "own", both);
    await send(servers.first, "secret", both);
    await expect(send(servers.second, "own", outsider)).rejects.toMatchObject(forbidden);
  });

  test("a new leader learns the participants that its predecessor knew", async () => {
    const { fixture, txnId, servers, send } = await threeIslands();
    const lease = await stage(fixture, servers.first, txnId);
    await stage(fixture, servers.second, txnId);
    fixture.abort(servers.leader);
    await fixture.elected();
    await fixture.run(fixture.start(servers.leader));
    await fixture.untilConverged();
    const leader = await fixture.elected();
    const other = leader === servers.first ? servers.second : servers.first;
    expect(fixture.calls.filter(({ name }) => name === "txn.decide").at(-1)).toMatchObject({
      from: other,
      to: leader,
    });
    await expect(send(servers.leader, "own", outsider)).rejects.toMatchObject(forbidden);
    await fixture.run(fixture.engine(servers.first).release(lease));
    expect(await shown(fixture, servers.second)).toBe(txnId);
  });

  test("a worker that reads on one island and writes on another commits by its ack", async () => {
    const { fixture, txnId, servers, take, send, queuesOf } = await threeIslands();
    const worker = callWith({ in: "r", out: "w" });
    const delivery = await take(servers.first, worker);
    await send(servers.second, "out", worker);
    const reader = callWith({ in: "r", out: "r", own: "rw" });
    await expect(send(servers.leader, "own", reader)).rejects.toMatchObject(forbidden);
    const { queues, transactions, islands } = fixture.engine(servers.first);
    const clusterId = (await islands.status({})).config?.clusterId;
    const question = {
      txnId,
      state: "commit",
      clusterId,
      participants: [{ namespace: "in", key: "k" }],
    };
    const ask = () => fixture.run(transactions.decide(question, worker));
    await expect(ask()).rejects.toMatchObject({ status: 403 });
    await fixture.run(queues.ack(delivery, worker));
    expect(await ask()).toEqual({ txnId, state: "commit" });
    expect([await queuesOf(servers.first), await queuesOf(servers.second)]).toEqual([[], ["out"]]);
  });

  test("only a coordinator with rights everywhere may report an outcome", async () => {
    const { fixture, txnId, servers } = await threeIslands();
    await stage(fixture, servers.first, txnId);
    const { caller } = outsider;
    const coordinator = {
      identity: "CN=coordinator",
      require: (needed) => caller?.require(needed.filter((one) => !("role" in one))),
    } satisfies LockdCall["caller"];
    const { transactions, islands } = fixture.engine(servers.second);
    const { config, term: tcTerm } = await islands.status({});
    const participants = [{ ...participant(servers.second), namespace: "own" }];
    const request = { txnId, participants, tcTerm, clusterId: config?.clusterId };
    const forged = transactions.apply("commit", request, { caller: coordinator });
    await expect(fixture.run(forged)).rejects.toMatchObject(forbidden);
    expect(await decide(fixture, servers.first, txnId, "rollback")).toBe("rollback");
  });
});

describe("an id that a server has minted", () => {
  test.each(["a lease", "a delivery"])("for %s is refused on every other island", async (kind) => {
    const { fixture, servers } = await threeIslands();
    const home = fixture.engine(servers.first);
    const away = fixture.engine(servers.second);
    const queue = { queue: "q", owner, waitSeconds: -1 };
    for (const engine of [home, away]) await fixture.run(engine.queues.enqueue(queue, body));
    const txnId =
      kind === "a lease"
        ? (await fixture.run(home.acquire({ key: "k", owner }))).txnId
        : (await fixture.run(home.queues.dequeue(queue)))[0]?.txnId;
    const refusal = {
      code: "txn_conflict",
      detail: expect.stringContaining("is valid only there"),
    };
    for (const txnLocal of [undefined, true, false]) {
      for (const attempt of [
        () => away.acquire({ key: "k", owner, txnId, txnLocal }),
        () => away.queues.enqueue({ ...queue, txnId, txnLocal }, body),
        () => away.queues.dequeue({ ...queue, txnId, txnLocal }),
      ]) {
        await expect(fixture.run<unknown>(attempt())).rejects.toMatchObject(refusal);
      }
    }
  });

  test("joins further keys on its own island", async () => {
    const { fixture, servers } = await threeIslands();
    const engine = fixture.engine(servers.first);
    const first = await fixture.run(engine.acquire({ key: "first", owner }));
    await fixture.run(engine.update(first, Buffer.from('{"by":"first"}')));
    await fixture.run(engine.release(await stage(fixture, servers.first, first.txnId)));
    expect(await shown(fixture, servers.first, "first")).toBe("first");
  });

  test("in place of one that has ended may span islands", async () => {
    const { fixture, txnId: ended, servers } = await threeIslands();
    await fixture.run(
      fixture.engine(servers.first).release(await stage(fixture, servers.first, ended)),
    );
    const { txnId } = await stage(fixture, servers.first, ended, { key: "next" });
    await fixture.run(
      fixture.engine(servers.second).release(await stage(fixture, servers.second, txnId)),
    );
    expect([txnId === ended, await shown(fixture, servers.first, "next")]).toEqual([false, ended]);
  });
});

describe("a delivery that did not ask to be bound", () => {
  test("is acknowledged by a commit that its island learns after the lease has ended", async () => {
    const { fixture, txnId, servers, take, send, queuesOf } = await threeIslands();
    await take(servers.first);
    await send(servers.leader, "out");
    fixture.abort(servers.first);
    expect(await decide(fixture, servers.leader, txnId, "commit")).toBe("txn_fanout_failed");
    await fixture.clock.advance(15_000);
    await fixture.run(fixture.start(servers.first));
    await fixture.clock.advance(15_000);
    expect([await queuesOf(servers.first), await queuesOf(servers.leader)]).toEqual([[], ["out"]]);
  });

  test("discards what was sent on another island when it goes to the next consumer", async () => {
    const { fixture, txnId, servers, take, send, queuesOf } = await threeIslands();
    await take(servers.first);
    await stage(fixture, servers.first, txnId);
    await send(servers.second, "out");
    await fixture.clock.advance(11_000);
    const next = { namespace: "in", queue: "q", owner: "next", waitSeconds: 5 };
    expect(await fixture.run(fixture.engine(servers.first).queues.dequeue(next))).toHaveLength(1);
    expect(await decide(fixture, servers.second, txnId, "commit")).toBe("txn_conflict");
    expect(await queuesOf(servers.second)).toEqual([]);
  });
});

describe("the number of participants", () => {
  const many = (server: string, prefix: string) =>
    Array.from({ length: 600 }, (_, at) => participant(server, `${prefix}${at}`));

  test("that the leader remembers is limited", async () => {
    const { fixture, txnId, servers } = await threeIslands();
    const { transactions } = fixture.engine(servers.leader);
    const prepare = (participants: ReturnType<typeof many>) =>
      fixture.run(transactions.decide({ txnId, state: "pending", participants }, asServer("x")));
    await prepare(many(servers.first, "a"));
    await expect(prepare(many(servers.first, "b"))).rejects.toMatchObject({ code: "invalid_body" });
  });

  test("never makes the leader refuse a commit that the voters have decided", async () => {
    const { fixture, txnId, servers } = await threeIslands();
    for (const server of [servers.leader, servers.first]) {
      const participants = many(server, hashOf(server));
      await fixture.run(
        fixture.engine(server).transactions.decide({ txnId, state: "pending", participants }),
      );
    }
    expect(await decide(fixture, servers.leader, txnId, "commit")).toBe("commit");
  });
});
