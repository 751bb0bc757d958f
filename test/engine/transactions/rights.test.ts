/** Knowing a transaction's id gives nobody power over another namespace. */
import { describe, expect, test } from "vitest";
import type { AcquireResult, LockdCall } from "../../../src/api/lockd.ts";
import { stateKeyOf } from "../../../src/api/names.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { callWith } from "../../support/callers.ts";
import { testEngine } from "../../support/test-engine.ts";

const txnId = "d0000000000000000010";
const body = Buffer.from("{}");
const forbidden = { code: "namespace_forbidden" };
const owner = "o";
const teamA = callWith({ a: "rw" });
const teamB = callWith({ b: "rw" });
const mine = { namespace: "a", queue: "q" };
const theirs = { namespace: "b", queue: "q" };

async function take(engine: Engine, request: typeof mine & { txnId?: string }, call: LockdCall) {
  const [delivery] = await engine.queues.dequeue({ ...request, owner, waitSeconds: -1 }, call);
  if (delivery === undefined) throw new Error("no delivery");
  return delivery;
}

async function staged(engine: Engine, request: object, call: LockdCall): Promise<AcquireResult> {
  const lease = await engine.acquire({ key: "k", owner, ...request }, call);
  await engine.update(lease, body, call);
  return lease;
}

/** What team b has under way: the transaction's id, and how the team commits it. */
const works: Record<string, (engine: Engine) => Promise<[string, () => Promise<unknown>]>> = {
  "a change under a minted id": async (engine) => {
    const lease = await staged(engine, { namespace: "b" }, teamB);
    return [lease.txnId, () => engine.release(lease, teamB)];
  },
  "a change under a chosen id": async (engine) => {
    const lease = await staged(engine, { namespace: "b", txnId }, teamB);
    return [txnId, () => engine.release(lease, teamB)];
  },
  "a key that is not changed yet": async (engine) => {
    const lease = await engine.acquire({ namespace: "b", key: "k", owner, txnId }, teamB);
    return [txnId, () => engine.update({ ...lease, release: "commit" }, body, teamB)];
  },
  "a delivery": async (engine) => {
    await engine.queues.enqueue(theirs, body);
    const delivery = await take(engine, { ...theirs, txnId }, teamB);
    return [txnId, () => engine.queues.ack(delivery, teamB)];
  },
  "a staged message": async (engine) => {
    await engine.queues.enqueue({ ...theirs, txnId }, body, teamB);
    return [txnId, () => engine.transactions.decide({ txnId, state: "commit" }, teamB)];
  },
};

/** Every way in which team a can name another's transaction. */
function attemptsOn(id: string): readonly ((engine: Engine) => Promise<unknown>)[] {
  const participants = [{ namespace: "a", key: "k" }];
  return [
    (engine) => engine.acquire({ namespace: "a", key: "k", owner, txnId: id }, teamA),
    (engine) => engine.queues.enqueue({ ...mine, txnId: id }, body, teamA),
    (engine) =>
      engine.queues.enqueueMany({ ...mine, txnId: id, messages: [{ payload: body }] }, teamA),
    (engine) => take(engine, { ...mine, txnId: id }, teamA),
    ...["pending", "commit", "rollback"].map((state) => (engine: Engine) => {
      return engine.transactions.decide({ txnId: id, state, participants }, teamA);
    }),
  ];
}

describe.each(Object.entries(works))("%s", (_name, begin) => {
  test("cannot be joined or decided from another namespace after a restart", async () => {
    const { engine: before, store } = testEngine();
    await before.queues.enqueue(mine, body);
    const [id] = await begin(before);
    for (const attempt of attemptsOn(id)) {
      await expect(attempt(testEngine({ store }).engine)).rejects.toMatchObject(forbidden);
    }
  });

  test("cannot be joined or decided from another namespace, and commits afterwards", async () => {
    const { engine } = testEngine();
    await engine.queues.enqueue(mine, body);
    const [id, commit] = await begin(engine);
    for (const attempt of attemptsOn(id)) {
      await expect(attempt(engine)).rejects.toMatchObject(forbidden);
    }
    expect(await commit()).not.toHaveProperty("lost");
    // The refusals have left nothing behind.
    expect(await take(engine, mine, teamA)).toMatchObject({ attempts: 1 });
    expect(await engine.status({ namespace: "a", key: "k" })).toMatchObject({ held: false });
  });
});

test.each(["a change under a minted id", "a change under a chosen id", "a staged message"])(
  "a reader of its namespace cannot join %s",
  async (name) => {
    const { engine } = testEngine();
    const [id] = (await works[name]?.(engine)) ?? [];
    const joining = engine.acquire({ key: "own", owner, txnId: id }, callWith({ ALL: "r" }));
    await expect(joining).rejects.toMatchObject(forbidden);
  },
);

test("a staged message is still known as one after a restart", async () => {
  const { engine: first, store } = testEngine();
  await first.queues.enqueue({ ...theirs, txnId }, body, teamB);
  const { engine } = testEngine({ store });
  const joining = engine.acquire({ key: "own", owner, txnId }, callWith({ ALL: "r" }));
  await expect(joining).rejects.toMatchObject(forbidden);
});

test("a holder that was there first cannot end what a stronger certificate has added", async () => {
  const { engine } = testEngine();
  await engine.queues.enqueue(mine, body);
  const lease = await staged(engine, { namespace: "a", txnId }, teamA);
  const delivery = await take(engine, { ...mine, txnId }, teamA);
  await staged(engine, { namespace: "b", txnId }, callWith({ a: "rw", b: "rw" }));
  for (const attempt of [
    () => engine.release(lease, teamA),
    () => engine.release({ ...lease, rollback: true }, teamA),
    () => engine.update({ ...lease, release: "commit" }, body, teamA),
    () => engine.mutate({ ...lease, mutations: ["/n=1"], release: "commit" }, teamA),
    () => engine.remove(lease, teamA),
    () => engine.updateMetadata({ ...lease, queryHidden: true }, teamA),
    () => engine.attachments.attach({ ...lease, name: "file" }, body, teamA),
    () => engine.queues.ack(delivery, teamA),
    () => engine.queues.nack(delivery, teamA),
  ]) {
    await expect(attempt()).rejects.toMatchObject(forbidden);
  }
  expect(await engine.transactions.explain({ txnId })).toMatchObject({ state: "pending" });
});

test("a reader that has joined cannot commit a message's state that a writer changes", async () => {
  const { engine } = testEngine();
  const reader = callWith({ b: "r" });
  for (const _ of [1, 2]) await engine.queues.enqueue(theirs, body);
  const request = { ...theirs, txnId, withState: true };
  const { state, ...message } = await take(engine, request, teamB);
  const other = await take(engine, { ...theirs, txnId }, reader);
  const key = stateKeyOf(message);
  await engine.update({ namespace: "b", key, ...state }, body, teamB);
  await expect(engine.queues.ack(other, reader)).rejects.toMatchObject(forbidden);
});

test("a reader may end another's lease, but not once a change is staged", async () => {
  const { engine } = testEngine();
  const reader = callWith({ b: "r" });
  const idle = await engine.acquire({ namespace: "b", key: "idle", owner }, teamB);
  expect(await engine.release(idle, reader)).toEqual({ released: true });
  const lease = await staged(engine, { namespace: "b" }, teamB);
  for (const rollback of [false, true]) {
    await expect(engine.release({ ...lease, rollback }, reader)).rejects.toMatchObject(forbidden);
  }
  const shortening = engine.keepAlive({ ...lease, ttlSeconds: 1 }, reader);
  await expect(shortening).rejects.toMatchObject(forbidden);
});

test("a worker that reads one namespace and writes another commits both by its ack", async () => {
  const { engine } = testEngine();
  const worker = callWith({ a: "r", b: "w" });
  await engine.queues.enqueue(mine, body);
  const delivery = await take(engine, { ...mine, txnId }, worker);
  await staged(engine, { namespace: "b", txnId }, worker);
  await engine.queues.enqueue({ ...theirs, txnId }, body, worker);
  await engine.queues.ack(delivery, worker);
  expect((await engine.queues.list({})).queues).toMatchObject([{ ...theirs, ready: 1 }]);
});

test("a list of queues and its cursors name only what the caller may read", async () => {
  const { engine } = testEngine();
  for (const namespace of ["a", "b", "b-2", "b0", "c", "d", "e"]) {
    for (const queue of ["one", "two"]) await engine.queues.enqueue({ namespace, queue }, body);
  }
  const reader = callWith({ "b-2": "r", b0: "rw", c: "w", d: "r" });
  const cursors: string[] = [];
  const listed: string[] = [];
  do {
    const page = await engine.queues.list({ limit: 1, cursor: cursors.at(-1) }, reader);
    listed.push(...page.queues.map(({ namespace, queue }) => `${namespace}/${queue}`));
    cursors.push(page.cursor ?? "");
  } while (cursors.at(-1) !== "");
  expect(listed).toEqual(["b-2/one", "b-2/two", "b0/one", "b0/two", "d/one", "d/two"]);
  expect(cursors).toEqual([...listed, ""]);
});
