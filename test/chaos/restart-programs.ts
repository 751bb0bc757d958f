/**
 * The ways in which a program holds a lease or a job. Each moves 10 between the balances
 * `from` and `to`, which are 100 while they are absent.
 */
import type * as Exports from "../../src/index.ts";

export type Library = typeof Exports;

export interface ProgramContext {
  readonly library: Library;
  readonly lockd: Exports.Lockd;
  /** The keys are `NAME/a` and `NAME/b`, and a job waits in the queue `NAME`. */
  readonly name: string;
  /** The middle of the work, during which the server restarts; false if the work stops there. */
  pause(signal: AbortSignal, call: () => Promise<unknown>): Promise<boolean>;
}

type Lease = Pick<Exports.LeaseSession, "save" | "load" | "keepAlive" | "signal">;

async function withinKey(lease: Lease, { pause }: ProgramContext): Promise<void> {
  await lease.save({ from: 90 });
  if (!(await pause(lease.signal, () => lease.keepAlive()))) return;
  await lease.save({ ...(await lease.load<object>()), to: 110 });
}

async function betweenKeys(
  tx: Exports.Transaction,
  { name, pause }: ProgramContext,
): Promise<void> {
  const [a, b] = await tx.acquireAll([`${name}/a`, `${name}/b`]);
  await a.save({ from: 90 });
  if (await pause(tx.signal, () => a.load())) await b.mutate("/to=110");
}

/** Runs a worker for one job. @throws what the worker reports as a failure */
async function workOnce(
  start: (begin: () => void, onError: (event: { error: unknown }) => void) => Exports.ConsumerGroup,
): Promise<void> {
  const begun = Promise.withResolvers<void>();
  const errors: unknown[] = [];
  const group = start(begun.resolve, ({ error }) => errors.push(error));
  await Promise.race([begun.promise, group.done]);
  await group.drain();
  if (errors.length > 0) throw errors[0];
}

export const programs: Record<string, (context: ProgramContext) => Promise<unknown>> = {
  async acquire(context) {
    const lease = await context.lockd.acquire({
      key: `${context.name}/a`,
      owner: "test",
      ttlMs: 600_000,
    });
    try {
      await withinKey(lease, context);
    } catch (error) {
      await lease.release({ rollback: true });
      throw error;
    }
    await lease.release({ rollback: lease.signal.aborted });
  },
  "with-lease": (context) =>
    context.lockd.withLease({ key: `${context.name}/a` }, (lease) => withinKey(lease, context)),
  transaction: (context) => context.lockd.transaction((tx) => betweenKeys(tx, context)),
  worker: (context) =>
    workOnce((begin, onError) => {
      const { library, lockd, name } = context;
      return library.defineQueue(lockd, name).work(
        ({ signal }) => {
          begin();
          return lockd.withLease({ key: `${name}/a`, signal }, (lease) =>
            withinKey(lease, context),
          );
        },
        { onError },
      );
    }),
  "transaction-worker": (context) =>
    workOnce((begin, onError) =>
      context.library.defineQueue(context.lockd, context.name).work(
        ({ tx }) => {
          begin();
          return betweenKeys(tx, context);
        },
        { transaction: true, onError },
      ),
    ),
};
