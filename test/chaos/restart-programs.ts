/**
 * The ways in which a program holds a lease or a job. Each moves 10 between the balances
 * `from` and `to`, which are 100 while they are absent.
 */
import type * as Exports from "../../src/index.ts";

export type Library = typeof Exports;

interface HolderContext {
  readonly library: Library;
  readonly lockd: Exports.Lockd;
  /** The keys are `NAME/a` and `NAME/b`, and a job waits in the queue `NAME`. */
  readonly name: string;
}

export interface ProgramContext extends HolderContext {
  /** The middle of the work, during which the server restarts; false if the work stops there. */
  pause(signal: AbortSignal, call: () => Promise<unknown>): Promise<boolean>;
}

export interface CleanUpContext extends HolderContext {
  /** Makes the call at this holder's moment of the restart. @throws only what the call throws */
  duringRestart(call: () => Promise<unknown>): Promise<unknown>;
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

/**
 * Programs whose clean-up follows a failed call: `loadOr` has no lease, so it fails at once in an
 * outage. A clean-up that waited for the server would commit half or count a failure.
 */
export const cleanUpPrograms: Record<string, (context: CleanUpContext) => Promise<unknown>> = {
  /** A disposal commits however its block ends, so this block ignores its signal. */
  async "reading-block"({ lockd, name, duringRestart }) {
    await using lease = await lockd.acquire({ key: `${name}/a`, owner: "test", ttlMs: 600_000 });
    await lease.save({ from: 90 });
    await duringRestart(() => lockd.loadOr(`${name}/fees`, {}));
    await lease.save({ from: 90, to: 110 });
  },
  /** Its job has one attempt. */
  "reading-worker": ({ library, lockd, name, duringRestart }) =>
    workOnce((begin, onError) =>
      library.defineQueue(lockd, name).work(
        async () => {
          begin();
          await duringRestart(() => lockd.loadOr(`${name}/fees`, {}));
          await lockd.withLease({ key: `${name}/a` }, (lease) => lease.save({ from: 90, to: 110 }));
        },
        { onError },
      ),
    ),
};

/** A shell says that it holds, and waits for a line. `work` gives its command another stdin. */
export const shellTransfer =
  "lockd set /from=90 >&2; echo holding; read line <&3; lockd set /to=110 >&2";
export const shellScripts = {
  run: `lockd run $NAME/a -- sh -ec '${shellTransfer}'`,
  script: `eval "$(lockd acquire $NAME/a)"; ${shellTransfer}; lockd release >&2`,
  "command-worker": `lockd work $NAME --max 1 -- lockd run $NAME/a -- sh -ec '${shellTransfer}'`,
};
