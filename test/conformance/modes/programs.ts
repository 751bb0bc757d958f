/** The calls from which a seed makes a program. Each returns what its caller can see. */
import { expect } from "vitest";
import type { Lockd, QueueMessage } from "../../../src/index.ts";
import type { Rng } from "../../sim/rng.ts";

export interface Turn {
  readonly lockd: Lockd;
  readonly rng: Rng;
  /** The number of this call, which makes its payloads unique. */
  readonly step: number;
  readonly refresh: "wait_for" | undefined;
  readonly clock: { nowMs: number };
}

type Call = (turn: Turn) => Promise<unknown>;

export interface Program {
  /** Makes the store larger than its pages. */
  readonly fill: Call;
  readonly calls: Readonly<Record<string, Call>>;
}

const queue = "jobs";
const taking = { owner: "w", waitMs: 0, visibilityMs: 20_000 };
const all = Array.fromAsync;

async function seen(message: Pick<QueueMessage, "payload" | "attempts"> | null) {
  return message && `${await message.payload.text()}, attempt ${message.attempts}`;
}

async function take({ lockd }: Turn, settle: (message: QueueMessage) => unknown) {
  const message = await lockd.dequeue(queue, taking);
  const result = await seen(message);
  if (message !== null) await settle(message);
  return result;
}

async function finish(turn: Turn, countMax: number): Promise<string[]> {
  const finished = [];
  while (finished.length < countMax) {
    const one = await take(turn, (message) => message.ack());
    if (one === null) break;
    finished.push(one);
  }
  return finished;
}

type Options = (rng: Rng) => object;

function messages({ rng, step }: Turn, length: number, options: Options) {
  return Array.from({ length }, (_, at) => ({ payload: `${step}.${at}`, ...options(rng) }));
}

function fill(options: Options): Call {
  return (turn) => turn.lockd.enqueueMany(queue, messages(turn, 100, options));
}

function producing(options: Options): Program["calls"] {
  return {
    enqueue: ({ lockd, rng, step }) => lockd.enqueue(queue, `${step}`, options(rng)),
    batch: (turn) => turn.lockd.enqueueMany(queue, messages(turn, 5, options)),
    transaction: (turn) =>
      turn.lockd.transaction((tx) => tx.enqueueMany(queue, messages(turn, 2, options))),
    async cancel({ lockd, rng }) {
      // In a group, a cancelled message leaves in the background, at no certain moment.
      const waiting = (await all(lockd.queues.peek(queue))).filter(({ group }) => !group);
      return waiting.length > 0 && lockd.queues.cancel(queue, rng.pick(waiting).messageId);
    },
  };
}

const listing: Program["calls"] = {
  peek: ({ lockd }) => all(lockd.queues.peek(queue)),
  stats: ({ lockd }) => lockd.queueStats(queue),
  ls: ({ lockd }) => all(lockd.queues.list()),
};

const consuming: Program["calls"] = {
  ack: (turn) => finish(turn, 1),
  "dequeue loop": (turn) => finish(turn, 10),
  async "dequeue of pages, which may be short"({ lockd }) {
    const page: QueueMessage[] = [];
    for (let calls = 0; calls < 3 && page.length < 3; calls += 1) {
      page.push(...(await lockd.dequeueBatch(queue, { ...taking, pageSize: 3 - page.length })));
    }
    const results = await Promise.all(page.map(seen));
    for (const message of page) await message.ack();
    return results;
  },
  "dequeue in a transaction": ({ lockd }) =>
    lockd.transaction(async (tx) => seen(await tx.dequeue(queue, taking))),
};

const failing: Program["calls"] = {
  nack: (turn) => take(turn, (message) => message.nack({ delayMs: turn.rng.pick([0, 9_000]) })),
  defer: (turn) => take(turn, (message) => message.defer({ delayMs: 2_000 })),
  abandon: (turn) => take(turn, () => {}),
  retry: ({ lockd }) => lockd.queues.retry(queue, { all: true }),
  "dead letters": ({ lockd }) => all(lockd.queues.deadLetters(queue)),
  async redrive({ lockd }) {
    const [letter] = await all(lockd.queues.deadLetters(queue));
    return letter && lockd.queues.redrive(queue, { messageId: letter.messageId });
  },
};

/** Checks its own result, because all modes could agree that the queue is empty. */
const behindExpired: Call = async (turn) => {
  const { lockd, rng, step, clock } = turn;
  const options = rng.pick([{}, {}, { group: "a" }, { priority: -1 }]);
  const expiring = messages(turn, rng.pick([1, 3, 70]), () => ({ ...options, ttlMs: 1_000 }));
  await lockd.enqueueMany(queue, expiring);
  clock.nowMs += 2_000;
  await lockd.enqueue(queue, `${step}`, options);
  const [name, consume] = rng.pick(Object.entries(consuming));
  const result = await consume(turn);
  expect([result].flat(), `${name} in step ${step}`).toEqual([`${step}, attempt 1`]);
  return result;
};

/** The last call of every program. */
export const purge: Call = async (turn) => {
  const { queues } = turn.lockd;
  await fill(varied)(turn);
  return [await queues.purgeMessages(queue), await all(queues.list())];
};

const scheduling: Program["calls"] = {
  schedule: ({ lockd, rng }) =>
    lockd.schedules.add("tick", { cron: "* * * * *", queue, priority: rng.pick([0, 50]) }),
  "schedule run": ({ lockd }) => lockd.schedules.run("tick"),
  schedules: ({ lockd }) => all(lockd.schedules.list()),
};

const plain: Options = () => ({});
const low: Options = (rng) => ({ priority: rng.pick([0, -10, -10, -20]) });
const varied: Options = (rng) => ({
  maxAttempts: rng.pick([1, 2]),
  ...rng.pick([
    {},
    {},
    { group: rng.pick(["a", "b"]) },
    { delayMs: rng.pick([3_000, 3_600_000]) },
    { dedupeKey: rng.pick(["a", "b", "c"]) },
    { unique: rng.pick(["a", "b", "c"]), replace: rng.chance(0.7) },
  ]),
});
const ranked: Options = (rng) => ({ ...varied(rng), priority: rng.pick([-10, 0, 5, 100]) });

/** More than a page of a scan, of an index's candidates, and of the store's changes. */
const keys = Array.from({ length: 300 }, (_, at) => `orders/${at}`);

function stateOf({ rng, step }: Turn) {
  return { status: rng.pick(["open", "open", "paid", "lost"]), step };
}

function queryOf({ rng, refresh }: Turn) {
  const lql = rng.pick(["/status=open", "/status=lost", "/step>0"]);
  return { lql, refresh };
}

const states: Program = {
  fill: (turn) =>
    Promise.all(
      keys.map((key) => {
        const state = stateOf(turn);
        return turn.lockd.modify(key, () => state);
      }),
    ),
  calls: {
    modify(turn) {
      const state = stateOf(turn);
      return turn.lockd.modify(turn.rng.pick(keys), () => state);
    },
    create: (turn) => turn.lockd.withLease(`new/${turn.step}`, (key) => key.save(stateOf(turn))),
    remove: ({ lockd, rng }) => lockd.withLease(rng.pick(keys), (key) => key.remove()),
    transaction: (turn) =>
      turn.lockd.transaction(async (tx) => {
        const held = await tx.acquireAll([turn.rng.pick(keys), "total"]);
        for (const key of held) await key.save(stateOf(turn));
      }),
    load: ({ lockd, rng }) => lockd.loadOr(rng.pick(keys), null),
    ls: ({ lockd }) => all(lockd.queryAll({ lql: "", refresh: "wait_for" })),
    query: (turn) => all(turn.lockd.queryAll({ ...queryOf(turn), pageSize: 100 })),
    async documents(turn) {
      const rows = await turn.lockd.query({ ...queryOf(turn), return: "documents" });
      return all(rows, async ({ key, version, doc }) => [key, version, await doc.json()]);
    },
  },
};

export const programs: Readonly<Record<string, Program>> = {
  states,
  "a plain queue": { fill: fill(plain), calls: { ...producing(plain), ...consuming, ...listing } },
  "expired jobs": {
    fill: behindExpired,
    calls: { "dequeue behind expired jobs": behindExpired, ...consuming },
  },
  "negative priorities": {
    fill: fill(plain),
    calls: { ...producing(low), ...consuming, ...listing },
  },
  priorities: {
    async fill(turn) {
      await fill(varied)(turn);
      await turn.lockd.enqueue(queue, "urgent", { priority: 1 });
    },
    calls: { ...producing(ranked), ...consuming, ...listing, ...failing, ...scheduling },
  },
  "groups and delays without priorities, in any order": {
    fill: fill(varied),
    calls: {
      ...producing(varied),
      ...listing,
      stats: async ({ lockd }) => (await lockd.queueStats(queue)).pendingCandidates,
      ls: ({ lockd }) => all(lockd.queues.list(), ({ oldestAgeMs, ...counts }) => counts),
      drain: async (turn) => turn.rng.chance(0.2) && (await finish(turn, 1_000)).sort(),
    },
  },
};
