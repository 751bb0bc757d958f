/**
 * The table of joins: where a transaction id comes from, what joins it, and how its first holder
 * ends. If that holder commits, all that was confirmed under the id takes effect once; if it rolls
 * back, nothing does. `join-cases.ts` has the exceptions.
 */
import type { Delivery } from "../../src/api/queues.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { addressOf, expect, json, type LockdFixture, refusal } from "./lockd-suite.ts";
import { identityOf, QueueFixture } from "./queue-fixture.ts";

/** Two processes on one store, or the same one twice. */
export interface Processes {
  /** Holds the lease or delivery that has the id first. */
  readonly holder: LockdFixture;
  readonly joiner: LockdFixture;
}

/** The TTL of every lease and delivery in the table. */
export const ttlSeconds = 600;

const random = systemRandom();

/** A key, delivery or message under a transaction id. */
interface Part {
  /** How often the part has taken effect, as that process sees it. */
  effects(reader: LockdFixture): Promise<number>;
}

interface HeldPart extends Part {
  readonly txnId: string;
  renew(): Promise<unknown>;
  commit(): Promise<unknown>;
}

async function messageCount({ lockd }: LockdFixture, { queue }: QueueFixture): Promise<number> {
  return (await lockd.observation.messages({ queue })).messages.length;
}

/** Acquires a new key. A committed change is its effect. */
export async function heldKey(fixture: LockdFixture, txnId?: string) {
  const { lockd } = fixture;
  const lease = addressOf(await fixture.acquire({ txnId, ttlSeconds }));
  const release = async (options: { rollback?: true; decide?: true } = {}) => {
    expect(await lockd.release({ ...lease, ...options })).toEqual({ released: true });
  };
  return {
    txnId: lease.txnId ?? "",
    change: () => lockd.update(lease, json({ n: 1 })),
    renew: () => lockd.keepAlive({ ...lease, ttlSeconds }),
    release,
    commit: () => release(),
    updateAndRelease: () => lockd.update({ ...lease, release: "commit" }, json({ n: 2 })),
    isHeld: async () => (await lockd.status({ key: lease.key })).held,
    effects: async (reader: LockdFixture) =>
      (await reader.lockd.status({ key: lease.key })).version,
  };
}

export type HeldKey = Awaited<ReturnType<typeof heldKey>>;

export async function changedKey(fixture: LockdFixture, txnId?: string): Promise<HeldKey> {
  const key = await heldKey(fixture, txnId);
  await key.change();
  return key;
}

/** The claim to the state of a stateful delivery. */
export function stateOf({ queue, messageId, state }: Delivery) {
  const { leaseId, txnId, fencingToken } = state ?? {};
  return { key: `q/${queue}/state/${messageId}`, leaseId, txnId, fencingToken };
}

/** Takes the only message of a new queue. The removal of that message is its effect. */
export async function heldDelivery(
  fixture: LockdFixture,
  request: { readonly txnId?: string; readonly withState?: boolean } = {},
) {
  const testQueue = new QueueFixture(fixture);
  const { queue, queues } = testQueue;
  await testQueue.put();
  const delivery = await testQueue.take({ ...request, visibilityTimeoutSeconds: ttlSeconds });
  if (request.withState === true) await fixture.lockd.update(stateOf(delivery), json({ step: 1 }));
  // Each renewal changes the etag of the message.
  let claim = identityOf(delivery);
  return {
    txnId: delivery.txnId ?? "",
    async renew() {
      const { metaEtag } = await queues.extend({ ...claim, extendBySeconds: ttlSeconds });
      claim = { ...claim, metaEtag };
    },
    commit: () => queues.ack(claim),
    nack: () => queues.nack(claim),
    ackInBatch: async () => queues.ackMany({ queue, messages: [delivery] }),
    ackNextDelivery: async () => testQueue.ack(await testQueue.take()),
    async effects(reader: LockdFixture) {
      const isGone = (await messageCount(reader, testQueue)) === 0;
      if (isGone && request.withState === true) {
        const { held } = await reader.lockd.status({ key: stateOf(delivery).key });
        expect(held, "the state of an acked message is held").toBe(false);
      }
      return isGone ? 1 : 0;
    },
  };
}

type HeldDelivery = Awaited<ReturnType<typeof heldDelivery>>;

/** Enqueues into a new queue. Each message in that queue is an effect. */
export async function sentMessage(fixture: LockdFixture, txnId: string): Promise<Part> {
  const testQueue = new QueueFixture(fixture);
  await testQueue.put("", { txnId });
  return { effects: (reader) => messageCount(reader, testQueue) };
}

type Joined = Part & Partial<HeldPart>;
type Join = (joiner: LockdFixture, txnId: string) => Promise<Joined>;

const joins: Readonly<Record<string, Join>> = {
  "a changed key": changedKey,
  "a message": sentMessage,
  "a delivery": (joiner, txnId) => heldDelivery(joiner, { txnId }),
};

interface Ending<First> {
  /** Runs before anything joins. */
  readonly begin?: (first: First) => Promise<unknown>;
  readonly end: (first: First, joined: Joined) => Promise<unknown>;
  /** How often the first holder's own part, and the part that has joined, then take effect. */
  readonly effects: readonly [first: number, joined: number];
}

/** The holder of a joined part knows nothing of a rollback. Its commit may fail, but do nothing. */
const tryCommit = (joined: Joined) => joined.commit?.().catch(() => {});

const change = (key: HeldKey) => key.change();

const keyEndings: Readonly<Record<string, Ending<HeldKey>>> = {
  "the release of a key that was changed before": {
    begin: change,
    end: (key) => key.release(),
    effects: [1, 1],
  },
  "the release of a key that was changed afterwards": {
    end: (key) => key.change().then(() => key.release()),
    effects: [1, 1],
  },
  "an update that releases": { end: (key) => key.updateAndRelease(), effects: [1, 1] },
  "a release with decide": { end: (key) => key.release({ decide: true }), effects: [0, 1] },
  "a rollback": {
    begin: change,
    end: (key, joined) => key.release({ rollback: true }).then(() => tryCommit(joined)),
    effects: [0, 0],
  },
};

const chosenDeliveryEndings: Readonly<Record<string, Ending<HeldDelivery>>> = {
  "an ack": { end: (job) => job.commit(), effects: [1, 1] },
  "a nack": { end: (job, joined) => job.nack().then(() => tryCommit(joined)), effects: [0, 0] },
};

/** A plain delivery's ack commits only messages. A joined part with a holder is left to that one. */
const plainDeliveryEndings: Readonly<Record<string, Ending<HeldDelivery>>> = {
  "an ack": { end: (job, joined) => job.commit().then(joined.commit), effects: [1, 1] },
  "a nack": { end: (job) => job.nack(), effects: [0, 0] },
  "a nack, and an ack of the next delivery": {
    end: (job) => job.nack().then(job.ackNextDelivery),
    effects: [1, 0],
  },
};

const batchAck: Ending<HeldDelivery> = {
  async end(job, joined) {
    // A batch refuses an ack that has to commit a transaction. A worker then sends it alone.
    const code = await refusal(job.ackInBatch());
    if (code === "invalid_body") await job.commit();
    else expect(code).toBe("");
    await joined.commit?.();
  },
  effects: [1, 1],
};

/** A cell in which the second part has joined. */
export interface BegunCell {
  /** Every holder renews its part. */
  renew(): Promise<void>;
  /** Rejects if recovery rolls the transaction back, because its deadline has passed. */
  recover(): Promise<void>;
  /** The first holder ends its part. Rejects if the effects are wrong. */
  end(): Promise<void>;
}

export interface Cell {
  readonly name: string;
  begin(processes: Processes): Promise<BegunCell>;
}

function cellsOf<First extends HeldPart>(
  take: (holder: LockdFixture) => Promise<First>,
  endings: Readonly<Record<string, Ending<First>>>,
): Cell[] {
  async function begin({ holder, joiner }: Processes, join: Join, ending: Ending<First>) {
    const first = await take(holder);
    await ending.begin?.(first);
    const joined = await join(joiner, first.txnId);
    const effectsAt = async (reader: LockdFixture) =>
      await Promise.all([first.effects(reader), joined.effects(reader)]);
    return {
      renew: async () => void (await Promise.all([first.renew(), joined.renew?.()])),
      async recover() {
        const { state } = await joiner.lockd.transactions.replay({ txnId: first.txnId });
        expect(state, "state after recovery").toBe("pending");
      },
      async end() {
        expect(await effectsAt(holder), "effects before the end").toEqual([0, 0]);
        await ending.end(first, joined);
        for (const reader of new Set([holder, joiner])) {
          expect(await effectsAt(reader), "effects").toEqual(ending.effects);
        }
      },
    };
  }
  return Object.entries(joins).flatMap(([what, join]) =>
    Object.entries(endings).map(([how, ending]) => ({
      name: `${what} joins, then ${how}`,
      begin: (processes: Processes) => begin(processes, join, ending),
    })),
  );
}

/** The cells, by where the id comes from. */
export const joinTable: Readonly<Record<string, readonly Cell[]>> = {
  "a lease's chosen id": cellsOf((holder) => heldKey(holder, random.xid()), keyEndings),
  "a delivery's chosen id": cellsOf(
    (holder) => heldDelivery(holder, { txnId: random.xid() }),
    chosenDeliveryEndings,
  ),
  "a plain lease's id": cellsOf((holder) => heldKey(holder), keyEndings),
  "a plain delivery's id": cellsOf((holder) => heldDelivery(holder), {
    ...plainDeliveryEndings,
    "a batch ack": batchAck,
  }),
  "a stateful delivery's id": cellsOf(
    (holder) => heldDelivery(holder, { withState: true }),
    plainDeliveryEndings,
  ),
};

/** Waits for all cells, so that the error can name each one that has failed. */
export async function expectAllCells(
  runs: readonly (readonly [name: string, run: Promise<unknown>])[],
): Promise<void> {
  const lines = runs.map(([name, run]) =>
    run.then(
      () => [],
      (error: unknown) => [`- ${name}: ${error}`],
    ),
  );
  const failed = (await Promise.all(lines)).flat();
  if (failed.length === 0) return;
  expect.fail(`${failed.length} of ${runs.length} cells failed:\n${failed.join("\n")}`);
}
