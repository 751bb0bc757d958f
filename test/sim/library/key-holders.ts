/** Each public way to hold a key, around the same work. */
import * as free from "../../../src/client/free-functions.ts";
import type { LeaseSession } from "../../../src/client/leases/lease-types.ts";
import { mintTxnId } from "../../../src/client/txn/own-txn.ts";
import type { TransactionKey } from "../../../src/client/txn/txn-types.ts";
import { drawLeaseMs, Holder } from "./holder.ts";
import { WorkFailed } from "./key-calls.ts";
import { keyWays } from "./plan.ts";
import type { Program } from "./program.ts";
import type { Stage } from "./stage.ts";

export function holdKey(stage: Stage, program: Program): Promise<void> {
  const { rng } = program;
  // Only work that changes nothing and goes on to its end can overlook an eviction.
  const isLock = stage.plan.troubles.includes("evicted") && rng.chance(0.6);
  // Only a block commits after a failed read.
  const isBlock = stage.plan.hasPlainReads && rng.chance(0.4);
  const usual = isBlock ? (["usingLease"] as const) : keyWays;
  const way = rng.pick(isLock ? (["withLease", "transaction"] as const) : usual);
  const holder = new KeyHolder(stage, program, way);
  if (isLock) holder.useAsLock();
  return stage.oracle.follow(holder.call, holder[way]());
}

class KeyHolder extends Holder {
  readonly #client = this.program.client;
  readonly #rng = this.program.rng;
  readonly #key = this.#rng.pick(["a", "b"]);
  readonly #terms = {
    owner: this.program.name,
    ttlMs: drawLeaseMs(this.stage, this.program),
    waitMs: 30_000,
  };
  readonly #request = { ...this.#terms, key: this.#key };
  readonly #limit = { signal: this.program.ownSignal() };
  #isLock = this.#rng.chance(0.25);

  useAsLock(): void {
    this.#isLock = true;
    this.atSignal = "ignores it";
  }

  async withLease(): Promise<void> {
    await this.#client.withLease(this.#request, (lease) => this.#run(lease), this.#limit);
  }

  async tryWithLease(): Promise<void> {
    const options = { ...this.#terms, ...this.#limit, waitMs: this.#rng.pick([0, 3_000]) };
    const result = await this.#client.tryWithLease(this.#key, options, (lease) => this.#run(lease));
    if (!result.acquired) throw new WorkFailed("the key is held");
  }

  async acquireForUpdate(): Promise<void> {
    await this.#client.acquireForUpdate(
      this.#request,
      ({ session, signal }) => {
        this.takes(session);
        return this.handle(signal, this.changes([session]));
      },
      this.#limit,
    );
  }

  async transaction(): Promise<void> {
    const options = { ...this.#terms, ...this.#limit };
    await this.#client.transaction(async (tx) => {
      this.stage.oracle.txnIds.push(tx.txnId);
      if (this.#isLock) return await this.#run(await tx.acquire(this.#key), tx.signal);
      const leases = await tx.acquireAll(["a", "b"]);
      this.leases = [...leases];
      await this.handle(tx.signal, this.changes(leases));
    }, options);
  }

  async acquire(): Promise<void> {
    const slot = this.#rng.chance(0.25) && { key: "pool", slots: 2 };
    await this.#own(await this.#acquire({ ...slot, autoKeepAlive: this.#rng.chance(0.7) }));
  }

  async tryAcquire(): Promise<void> {
    const request = { ...this.#request, waitMs: this.#rng.pick([0, 3_000]), autoKeepAlive: true };
    const result = await this.#client.tryAcquire(request, this.#limit);
    if (!result.acquired) throw new WorkFailed("the key is held");
    await this.#own(result.lease);
  }

  async updateSession(): Promise<void> {
    await this.#own(await this.#client.acquireForUpdate(this.#request, this.#limit));
  }

  async usingLease(): Promise<void> {
    await using lease = await this.#acquire();
    this.takes(lease);
    lease.rollbackOnDispose = this.#rng.chance(this.stage.plan.hasPlainReads ? 0.3 : 0.7);
    // A disposer cannot see an exception.
    this.mayCommitUnfinished = !lease.rollbackOnDispose;
    await this.finish(lease.signal, this.changes([lease]));
    this.mayCommitUnfinished = false;
    this.commitsAtClose = !lease.rollbackOnDispose;
    if (this.commitsAtClose || this.#rng.chance(0.5)) lease.rollbackOnDispose = false;
    else await lease.release();
  }

  async sharedTxnId(): Promise<void> {
    const txnId = mintTxnId(this.program.clock.wallMs());
    this.stage.oracle.txnIds.push(txnId);
    const first = await this.#acquire({ key: "a", txnId });
    await using _first = this.#discardAtEnd(first);
    const second = await this.#acquire({ key: "b", txnId });
    await using _second = this.#discardAtEnd(second);
    if (second.txnId !== txnId) throw new WorkFailed("the transaction has ended meanwhile");
    this.leases = [first, second];
    await this.finish(AbortSignal.any([first.signal, second.signal]), this.changes(this.leases));
    if (this.#rng.chance(0.7)) await first.release();
    else if ((await this.#client.txn.commit({ txnId })).state !== "commit") {
      throw new WorkFailed("the transaction was rolled back");
    }
  }

  async attachSession(): Promise<void> {
    const original = await this.#acquire({ autoKeepAlive: false });
    await using _original = this.#discardAtEnd(original);
    const { key, leaseId, txnId, fencingToken } = original;
    const ids = { key, leaseId, txnId, fencingToken };
    await using lease = this.#client.attachSession(ids);
    this.takes(lease);
    const renew = () => free.keepAliveLease(this.#client, ids, { ttlMs: this.#terms.ttlMs });
    await this.finish(lease.signal, [renew, ...this.changes([lease])]);
    await lease.release();
  }

  #acquire(more: object = {}): Promise<LeaseSession> {
    return this.#client.acquire({ ...this.#request, autoKeepAlive: true, ...more }, this.#limit);
  }

  /** A failure of this clean-up must not hide what the holder has heard of its commit. */
  #discardAtEnd(lease: LeaseSession): AsyncDisposable {
    lease.rollbackOnDispose = true;
    const onError = (error: unknown): void => this.stage.oracle.onError(error);
    return { [Symbol.asyncDispose]: () => lease[Symbol.asyncDispose]().then(undefined, onError) };
  }

  /** The work of a function that the library calls. Some uses its key only as a lock. */
  async #run(lease: TransactionKey, signal = lease.signal): Promise<void> {
    this.takes(lease);
    await this.handle(signal, this.#isLock ? this.looks(lease) : this.changes([lease]));
  }

  /** Works under a session, and then commits or rolls back by itself. */
  async #own(lease: LeaseSession): Promise<void> {
    this.takes(lease);
    lease.rollbackOnDispose = this.#rng.chance(0.7);
    this.commitsAtClose = !lease.rollbackOnDispose;
    try {
      await this.finish(lease.signal, [...this.changes([lease]), (o) => lease.keepAlive(o)]);
    } catch (error) {
      await lease.release({ rollback: true }).catch((cause) => this.stage.oracle.onError(cause));
      throw error;
    }
    const isAsked = lease.rollbackOnDispose || this.#rng.chance(0.5);
    if (!isAsked) await lease[Symbol.asyncDispose]();
    else await (this.#rng.chance(0.7) ? lease.release() : lease.close());
    if (this.#rng.chance(0.5)) await this.#rollBackLate(lease, isAsked);
  }

  /** As a `finally` block does. The library warns only of a commit that was not asked for. */
  async #rollBackLate(lease: LeaseSession, isAsked: boolean): Promise<void> {
    const { program, call, stage } = this;
    const isWarned = (): boolean => program.warnings.has("client.lease.late_rollback");
    const wasWarned = isWarned();
    await lease.release({ rollback: true });
    // A client warns only once, and its `close` may have committed first.
    if (wasWarned || program.releasesSessions || isWarned() !== isAsked) return;
    const text = isAsked ? "it warned after the program's own commit" : "it did not warn";
    stage.oracle.violate("late rollback", call.mark, text);
  }
}
