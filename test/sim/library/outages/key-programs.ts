/** Ordinary programs that hold keys. Nothing but an outage can make one of them throw. */
import { releaseLease } from "../../../../src/client/free-functions.ts";
import type { LeaseSession } from "../../../../src/client/leases/lease-types.ts";
import {
  type Context,
  done,
  ignore,
  type OrdinaryProgram,
  type OrdinaryPrograms,
  readPrices,
  terms,
  twoWaitsMs,
} from "./ordinary-program.ts";

/** An `await using` block, which commits also after an exception, with `step` in its middle. */
function blockAround(step: (context: Context, a: LeaseSession) => unknown): OrdinaryProgram {
  return {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      await a.save({ half: true });
      await step(context, a);
      await a.save(done);
    },
  };
}

/** Takes six keys, and ends each lease whatever has become of the one before. */
function sixEndings(end: (lease: LeaseSession, context: Context) => Promise<unknown>) {
  const run = async (context: Context): Promise<void> => {
    const leases = [];
    for (const key of "abcdef") leases.push(await context.lockd.acquire(key, terms));
    const errors: unknown[] = [];
    for (const lease of leases) await end(lease, context).catch((error) => errors.push(error));
    if (errors.length > 0) throw errors[0];
  };
  return { parts: [], endsWithinMs: twoWaitsMs, run };
}

/** The library commits these only when their work has returned. */
const guarded: OrdinaryPrograms = {
  withLease: {
    parts: ["a", "b"],
    run: (context) =>
      context.lockd.withLease("a", terms, async (a) => {
        const b = await context.lockd.acquire("b", { ...terms, txnId: a.txnId });
        await a.save(done);
        await readPrices(context);
        await b.save(done);
      }),
  },
  transaction: {
    parts: ["a", "b", "out"],
    run: (context) =>
      context.lockd.transaction(async (tx) => {
        await (await tx.acquire("a")).save(done);
        await readPrices(context);
        await (await tx.acquire("b")).save(done);
        await tx.enqueue("out", done);
      }),
  },
  "withLease after an optional call": {
    parts: ["a"],
    run: (context) =>
      context.lockd.withLease("a", terms, async (a) => {
        await a.save(done);
        await readPrices(context).catch(ignore);
      }),
  },
  "withLease, 3 s after a failure": {
    parts: [],
    run: (context) =>
      context.lockd.withLease("a", terms, () =>
        readPrices(context).finally(() => context.sleep(3_000)),
      ),
  },
  "a lock within withLease, after an optional call": {
    parts: ["a"],
    run: (context) =>
      context.lockd.withLease("a", terms, async (a) => {
        await a.save(done);
        await using _lock = await context.lockd.acquire("b", { ...terms, txnId: a.txnId });
        await readPrices(context).catch(ignore);
      }),
  },
  "rollbackOnDispose after an optional call": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      a.rollbackOnDispose = true;
      await a.save(done);
      await readPrices(context).catch(ignore);
      await a.release();
    },
  },
  "saveAndRelease after an optional call": {
    parts: ["a"],
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      await readPrices(context).catch(ignore);
      await a.saveAndRelease(done);
    },
  },
  "a save with a retry of its own": {
    parts: ["a"],
    run: ({ lockd }) => lockd.withLease("a", terms, (a) => a.save(done).catch(() => a.save(done))),
  },
};

/** These commit whatever is staged, so only a clean-up that fails keeps their work whole. */
const unguarded: OrdinaryPrograms = {
  "await using, with two keys": {
    parts: ["a", "b"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      await using b = await context.lockd.acquire("b", { ...terms, txnId: a.txnId });
      await a.save(done);
      await readPrices(context);
      await b.save(done);
    },
  },
  "a release in finally": {
    parts: ["a", "b"],
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      try {
        const b = await context.lockd.acquire("b", { ...terms, txnId: a.txnId });
        await a.save(done);
        await readPrices(context);
        await b.save(done);
      } finally {
        await a.release();
      }
    },
  },
  "a release by ids in finally": {
    parts: ["a"],
    // The client cannot know that nothing is staged under these ids.
    commitsAfterFailure: true,
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      try {
        await a.save({ half: true });
        await readPrices(context);
        await a.save(done);
      } finally {
        await releaseLease(context.lockd, a);
      }
    },
  },
  "a release by ids after withLease": {
    parts: ["a"],
    commitsAfterFailure: true,
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      try {
        await a.save({ half: true });
        await context.lockd.withLease("b", terms, () => readPrices(context));
        await a.save(done);
      } finally {
        await releaseLease(context.lockd, a);
      }
    },
  },
  "close in finally": {
    parts: ["a"],
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      try {
        await a.save({ half: true });
        await readPrices(context);
        await a.save(done);
        await a.release();
      } finally {
        await context.lockd.close({ releaseSessions: true });
      }
    },
  },
  "a block, and close much later": {
    parts: ["a"],
    run: (context) =>
      blockAround(readPrices)
        .run(context)
        .finally(() => context.sleep(8_000))
        .finally(() => context.lockd.close({ releaseSessions: true })),
  },
  "a block with a read": blockAround(readPrices),
  "a block with a hurried read": blockAround(({ lockd }) => lockd.get("b", { timeoutMs: 600 })),
  "a block with a hurried save": blockAround(({ abortAfter }, a) => a.save({}, abortAfter(600))),
  "a block with a renewal": blockAround((_context, a) => a.keepAlive()),
  "a block with an enqueue": blockAround(({ lockd }) => lockd.enqueue("audit", {})),
  "a block with a dequeue": blockAround(({ lockd }) =>
    lockd.dequeue("jobs", { owner: "w", waitMs: 0 }),
  ),
  "a block with a dequeue that waits": blockAround(({ lockd }) =>
    lockd.dequeue("jobs", { owner: "w", waitMs: 500 }),
  ),
  "a block with another key's save beside a read": blockAround(async (context) => {
    await using b = await context.lockd.acquire("b", terms);
    await Promise.all([readPrices(context), b.save({})]);
  }),
  "await using, with two keys and a save beside a read": {
    parts: ["a", "b"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      await using b = await context.lockd.acquire("b", { ...terms, txnId: a.txnId });
      await a.save({ half: true });
      await Promise.all([readPrices(context), b.save(done)]);
      await a.save(done);
    },
  },
  "a block with a save beside a read": blockAround((context, a) =>
    Promise.all([readPrices(context), a.save({ half: true })]),
  ),
  "a block with two locks": blockAround(async (context) => {
    await using _first = await context.lockd.acquire("b", terms);
    await using _second = await context.lockd.acquire("c", terms);
    await readPrices(context);
  }),
  "a block with withLease": blockAround((context) =>
    context.lockd.withLease("b", terms, () => readPrices(context)),
  ),
  "a block with a transaction": blockAround((context) =>
    context.lockd.transaction(async (tx) => {
      await (await tx.acquire("b")).save({});
      await readPrices(context);
    }),
  ),
  "a block with a transaction that waits for a job": blockAround(async ({ lockd, other }) => {
    await other.enqueue("jobs", {});
    await lockd.transaction(async (tx) => {
      await tx.acquire("b");
      await tx.dequeue("jobs", { owner: "w", waitMs: 1_000 });
    });
  }),
  "a block with a commit of a transaction": {
    ...blockAround(({ lockd }) =>
      lockd.transaction(async (tx) => await (await tx.acquire("b")).save({})),
    ),
    // The commit is tried for 30 s, and the disposal after it must add no wait.
    endsWithinMs: 32_000,
  },
  "a block with a message": blockAround(async (context) => {
    await context.other.enqueue("jobs", {});
    await using message = await context.lockd.dequeue("jobs", { owner: "w", waitMs: 0 });
    await readPrices(context);
    await message?.ack();
  }),
};

/** Their plain commits are meant, so they must go on waiting for the server. */
const meant: OrdinaryPrograms = {
  "a rollback in finally": {
    parts: ["a"],
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      try {
        await a.save(done);
        await readPrices(context);
        await a.release();
      } finally {
        await a.release({ rollback: true });
      }
    },
  },
  "a lock around an optional call": {
    parts: [],
    async run(context) {
      await using _lock = await context.lockd.acquire("a", terms);
      await readPrices(context).catch(ignore);
    },
  },
  "a release after an optional call": {
    parts: ["a"],
    commitsAfterFailure: true,
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      await a.save(done);
      await readPrices(context).catch(ignore);
      await a.release();
    },
  },
  "a release after an optional call and a later one": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      await readPrices(context).catch(ignore);
      await a.save(done);
    },
  },
  "a release a moment after a rollback": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      const b = await context.lockd.acquire("b", terms);
      await a.save(done);
      await readPrices(context).catch(ignore);
      await b.release({ rollback: true });
      await context.sleep(200);
    },
  },
  "a release after a series of rollbacks": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      const locks = await Promise.all([..."bcd"].map((key) => context.lockd.acquire(key, terms)));
      await a.save(done);
      await readPrices(context).catch(ignore);
      // Only the first one waits, and the pauses after it add up.
      const [first, ...others] = locks;
      await first?.release({ rollback: true });
      for (const lock of others)
        await context.sleep(60).then(() => lock.release({ rollback: true }));
      await context.sleep(60);
    },
  },
  "a release, and again, right after a rollback": {
    parts: ["a"],
    async run(context) {
      const a = await context.lockd.acquire("a", terms);
      const b = await context.lockd.acquire("b", terms);
      await a.save(done);
      await readPrices(context).catch(ignore);
      await b.release({ rollback: true });
      await a.release().catch(() => a.release());
    },
  },
  "a release with a retry of its own": {
    parts: ["a"],
    async run({ lockd }) {
      const a = await lockd.acquire("a", terms);
      await a.save(done);
      await a.release().catch(() => a.release());
    },
  },
  "a lease that is renewed": {
    parts: ["a"],
    async run({ lockd, sleep }) {
      await using a = await lockd.acquire("a", { ttlMs: 30_000, autoKeepAlive: true });
      await a.save(done);
      await sleep(15_500);
    },
  },
  "a block beside workers": {
    parts: ["a"],
    async run({ lockd, defineQueue, sleep }) {
      const jobs = defineQueue(lockd, "jobs");
      const a = await lockd.acquire("a", terms);
      await a.save(done);
      await using _plain = jobs.work(ignore, { onError: ignore });
      await using _transactional = jobs.work(ignore, { onError: ignore, transaction: true });
      await sleep(600);
      await a.release();
    },
  },
  "a block beside a loop of dequeues": {
    parts: ["a"],
    async run({ lockd, sleep }) {
      await using a = await lockd.acquire("a", terms);
      await a.save(done);
      const take = () => lockd.dequeue("jobs", { owner: "w", waitMs: 200 }).catch(() => sleep(200));
      void take().then(take).then(take);
      await sleep(500);
    },
  },
  "a block beside a watch": {
    parts: ["a"],
    async run({ lockd, sleep, abortAfter }) {
      await using a = await lockd.acquire("a", terms);
      await a.save(done);
      void Array.fromAsync(lockd.watch("jobs", { signal: abortAfter(500) })).catch(ignore);
      await sleep(600);
    },
  },
  "a block beside a transaction that is kept open": {
    parts: ["a"],
    async run({ lockd, sleep }) {
      await using a = await lockd.acquire("a", terms);
      await a.save(done);
      const opened = Promise.withResolvers<void>();
      const transaction = lockd.transaction(async (tx) => {
        await tx.enqueue("audit", {});
        opened.resolve();
        await sleep(60_000);
      });
      await Promise.race([opened.promise, transaction.catch(ignore)]);
      await sleep(15_500);
    },
  },
  "a block beside a transaction": {
    parts: ["a"],
    async run({ lockd, sleep }) {
      await using a = await lockd.acquire("a", terms);
      await a.save(done);
      void lockd.transaction(async (tx) => await (await tx.acquire("b")).save({})).catch(ignore);
      await sleep(800);
    },
  },
  "a block beside a request that fails": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      const b = await context.lockd.acquire("b", terms);
      // Its rollback and the save outlast the outage together.
      void readPrices(context)
        .finally(() => b.release({ rollback: true }))
        .catch(ignore);
      await context.sleep(5);
      await a.save(done);
    },
  },
  "a block that ends right after a request that fails": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      const b = await context.lockd.acquire("b", terms);
      const request = readPrices(context).finally(() => b.release({ rollback: true }));
      // The save begins before that rollback ends. Its success shows that the block is whole.
      await Promise.all([request.catch(ignore), context.sleep(5).then(() => a.save(done))]);
    },
  },
};

const manyEndings: OrdinaryPrograms = {
  "six releases": sixEndings((lease) => lease.release()),
  "six rollbacks": sixEndings((lease) => lease.release({ rollback: true })),
  "six rollbacks by ids": sixEndings((lease, { lockd }) =>
    releaseLease(lockd, lease, { rollback: true }),
  ),
  "six rollbacks of transactions by id": sixEndings(({ txnId }, { lockd }) =>
    lockd.txn.rollback({ txnId }),
  ),
  "six releases with rollbackOnDispose": sixEndings((lease) =>
    Object.assign(lease, { rollbackOnDispose: true }).release(),
  ),
  "three nested withLease": {
    parts: [],
    endsWithinMs: twoWaitsMs,
    run: (context) =>
      context.lockd.withLease("a", terms, () =>
        context.lockd.withLease("b", terms, () =>
          context.lockd.withLease("c", terms, () => readPrices(context)),
        ),
      ),
  },
};

export const keyPrograms = { ...guarded, ...unguarded, ...meant, ...manyEndings };
