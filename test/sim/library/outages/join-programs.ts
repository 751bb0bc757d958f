/** Ordinary programs that pass on the id of a lease, a delivery or a transaction. */
import { work } from "./job-programs.ts";
import { done, type OrdinaryPrograms, readPrices, terms } from "./ordinary-program.ts";

export const joinPrograms: OrdinaryPrograms = {
  "withLease, joined by a message": {
    parts: ["a", "out"],
    run: (context) =>
      context.lockd.withLease("a", terms, async (a) => {
        await context.lockd.enqueue("out", done, { txnId: a.txnId });
        await readPrices(context);
        await a.saveAndRelease(done);
      }),
  },
  "withLease of an unchanged key, joined by a message": {
    parts: ["out"],
    run: ({ lockd }) =>
      lockd.withLease("a", terms, ({ txnId }) => lockd.enqueue("out", done, { txnId })),
  },
  "acquireForUpdate of an unchanged key, joined by a message": {
    parts: ["out"],
    run: ({ lockd }) =>
      lockd.acquireForUpdate({ key: "a", owner: "w", ...terms }, ({ session: { txnId } }) =>
        lockd.enqueue("out", done, { txnId }),
      ),
  },
  "a job, joined by its follow-up": {
    parts: ["out"],
    run: (context) =>
      work(context, async ({ message: { txnId } }) => {
        await context.lockd.enqueue("out", done, { txnId });
        await readPrices(context);
      }),
  },
  "a job, joined by another program's message": {
    parts: ["out"],
    run: (context) =>
      work(context, ({ message: { txnId } }) => context.other.enqueue("out", done, { txnId })),
  },
  "a transaction, joined by another program": {
    parts: ["b", "out"],
    run: ({ lockd, other }) =>
      lockd.transaction(async (tx) => {
        const joined = { txnId: tx.txnId, txnLocal: true };
        await tx.acquire("a");
        await other.enqueue("out", done, joined);
        await (await other.acquire("b", joined)).save(done);
      }),
  },
};
