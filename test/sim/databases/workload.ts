/**
 * What programs do. Each run of a transaction's body has a mark of its own, and writes it to some
 * tables, keys and queues. A consumer does the same for each order that it takes.
 */
import { LockdError, LockdTimeoutError } from "../../../src/api/errors.ts";
import type { TransactionCalls } from "../../../src/client/txn/txn-types.ts";
import type { DatabaseTransaction } from "../../../src/client/types.ts";
import type { MemoryHandle } from "../../support/memory-database-pool.ts";
import type { Attempt } from "./oracle.ts";
import type { Program } from "./program.ts";
import { type Stage, type StoreName, storeNames } from "./stage.ts";

const keys = ["a", "b", "c"];

const limitMs = 15_000;

/** Runs transactions until the faults stop, and consumes orders until the program is closed. */
export async function work(stage: Stage, program: Program): Promise<void> {
  const { rng, role } = program;
  await program.open();
  if (role.decider === "shop" && rng.chance(0.6)) consume(stage, program);
  const pauseMsMax = rng.pick([3_000, 8_000]);
  while (!stage.isHealed) {
    await transact(stage, program);
    await program.sleep(rng.between(0, pauseMsMax));
  }
}

/** Returns what the caller heard. */
export async function transact(stage: Stage, program: Program): Promise<Attempt["heard"]> {
  const { rng, role, name } = program;
  const [home = "east"] = role.stores;
  const options = { owner: name, ttlMs: rng.pick([2_000, 8_000]), waitMs: 8_000 };
  let attempt: Attempt | undefined;
  const hears = (heard: Attempt["heard"], why: unknown): Attempt["heard"] => {
    if (attempt !== undefined) stage.oracle.onHeard(attempt, heard, why);
    return heard;
  };
  try {
    await program.opened.get(home)?.transaction(
      async (tx) => {
        // A rerun claims that the previous run has committed nothing.
        hears("rollback", "a rerun");
        attempt = stage.oracle.begin(name, tx.txnId);
        await body(stage, { program, home, tx, attempt, pending: [] });
      },
      { ...options, retries: stage.isHealed ? 0 : rng.pick([0, 2]) },
    );
    return hears("commit", "success");
  } catch (error) {
    stage.oracle.onError(error);
    return hears(
      error instanceof LockdError && error.outcomeUnknown ? "unknown" : "rollback",
      error,
    );
  }
}

export function consume(stage: Stage, program: Program): void {
  const client = program.clients.get("east");
  const database = program.opened.get("east");
  if (client === undefined || database === undefined) return;
  const hangs = program.rng.fork("hangs");
  /** Hangs with all of its work done. It returns just after the limit, much later, or never. */
  const hang = async (attempt: Attempt, signal: AbortSignal): Promise<void> => {
    attempt.mayCommit = false;
    await program.sleep(limitMs);
    // After a freeze, the timers that are due fire in any order.
    await program.sleep(1);
    if (!signal.aborted) stage.oracle.violate("progress", attempt.mark, "it outlasts its limit");
    // If the consumer was stopped before the limit, a handler that returns has succeeded.
    attempt.mayCommit = !(signal.reason instanceof LockdTimeoutError);
    const moreMs = hangs.pick([0, 20_000, Infinity]);
    await (moreMs === Infinity ? new Promise(() => {}) : program.sleep(moreMs));
  };
  const group = stage.code.startConsumers(client, [
    {
      queue: "orders",
      database,
      limitMs,
      subscribe: { owner: program.name, visibilityMs: program.rng.pick([2_000, 8_000]) },
      restart: { maxMs: 5_000 },
      onError: ({ error }) => stage.oracle.onError(error),
      handler: async ({ message, tx, signal }) => {
        const attempt = stage.oracle.begin(program.name, tx.txnId);
        attempt.order = await message.payload.text();
        await body(stage, { program, home: "east", tx, attempt, pending: [] });
        if (!stage.isHealed && hangs.chance(0.15)) await hang(attempt, signal);
      },
    },
  ]);
  group.done.catch((error: unknown) => stage.oracle.crashed(error));
}

interface Run {
  readonly program: Program;
  readonly home: StoreName;
  readonly tx: DatabaseTransaction<MemoryHandle>;
  readonly attempt: Attempt;
  /** Calls that the body awaits only at its end. */
  readonly pending: Promise<unknown>[];
}

/** Takes keys in one order everywhere, and before any SQL, as the manual advises. */
async function body(stage: Stage, run: Run): Promise<void> {
  const { program, home, tx, attempt } = run;
  const { rng, role } = program;
  const { mark, places } = attempt;
  const share = rng.pick([0, 0.5, 0.8, 1]);
  for (const store of storeNames) {
    const database = program.opened.get(store);
    if (database === undefined || !rng.chance(share)) continue;
    await useStore(run, store, store === home ? tx : tx.on(database));
  }
  if (!stage.isHealed && rng.chance(0.05)) throw new Error("the body gives up");
  const further = [...program.further].filter(() => rng.chance(Math.max(share, 0.3)));
  for (const [name, manager] of further) {
    places.push(name);
    await tx.on(manager).sql((db) => db.insert("marks", mark));
  }
  if (further.length === 0 || rng.chance(0.8)) {
    places.push(role.decider);
    await tx.sql((db) => db.insert("marks", mark));
  }
  if (rng.chance(0.15)) await program.sleep(rng.between(0, 5_000));
  if (!stage.isHealed && rng.chance(0.1)) {
    const calls = rng.pick([tx, ...further.map(([, manager]) => tx.on(manager))]);
    return await calls.sql(rng.pick(mistakes));
  }
  await Promise.all(run.pending);
  attempt.mayCommit = true;
}

/** The ways in which a body can make its transaction fail. */
const mistakes: readonly ((db: MemoryHandle) => Promise<void>)[] = [
  (db) => db.fail(),
  (db) => db.fail("40001"),
  (db) => db.fail().catch(() => {}),
  (db) => db.violateDeferredConstraint(),
  (db) => db.rollback(),
];

async function useStore(
  { program, attempt, pending }: Run,
  store: StoreName,
  calls: TransactionCalls,
) {
  const { mark, places, leases } = attempt;
  const use = program.rng.pick(["hold", "change", "send", "hold and send", "change and send"]);
  if (use !== "send") {
    const key = program.rng.pick(keys);
    const held = await calls.acquire(key);
    leases.push({ store, key, leaseId: held.leaseId });
    if (use.startsWith("change")) {
      places.push(`${store} key`);
      const saving = held.save([...(await held.loadOr<string[]>([])), mark]);
      // As under `Promise.all`, the body may go on, and fail, while the change is on its way.
      saving.catch(() => {});
      if (program.rng.chance(0.3)) pending.push(saving);
      else await saving;
    }
  }
  if (use.endsWith("send")) {
    places.push(`${store} message`);
    await calls.enqueue("mails", mark);
  }
}
