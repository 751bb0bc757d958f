/** A seeded client that appends its mark to the lists of several keys, in one transaction. */
import type { AcquireResult, LeaseAddress } from "../../../src/api/lockd.ts";
import type { TxnState } from "../../../src/api/transactions.ts";
import { Caller, type CallerDependencies, GaveUp } from "../caller.ts";
import { maxTtlSeconds } from "../node.ts";
import { wholeBody } from "../response.ts";
import { paddedSize } from "../thresholds.ts";
import { attachmentName, type Bodies, draftMark } from "./bodies.ts";

/** One transaction as its client saw it. */
export interface Attempt {
  readonly mark: string;
  /** Chosen by the client, or that of the plain lease on the first key. */
  txnId: string;
  readonly isPlain?: boolean;
  readonly keys: readonly string[];
  /** It also stores each new list as an attachment. */
  readonly attaches?: boolean;
  /** What it sets `queryHidden` to, if anything. */
  readonly hides?: boolean | undefined;
  readonly beganAt: number;
  /** What each key showed before. */
  readonly read: Map<string, readonly string[]>;
  asked: TxnState | undefined;
  answered: TxnState | undefined;
  endedAt: number;
}

export interface TxnClientDependencies extends CallerDependencies {
  readonly keys: readonly string[];
  readonly attempts: Attempt[];
  /** The share of transactions that take the id of a plain lease. */
  readonly plainShare: number;
  /** The share of transactions that take all keys, which are more than fit into one batch. */
  readonly largeShare: number;
  readonly bodies: Bodies;
  /** Has a reader without a lease look at these keys. */
  readonly look: (keys: readonly string[]) => void;
}

export class TxnClient {
  readonly #parts: TxnClientDependencies;
  readonly #caller: Caller;

  constructor(parts: TxnClientDependencies) {
    this.#parts = parts;
    this.#caller = new Caller(parts);
  }

  run(): Promise<void> {
    return this.#caller.rounds((at) => this.#session(at + 1));
  }

  async #session(round: number): Promise<void> {
    const { name, keys, rng, scheduler, attempts } = this.#parts;
    const txnId = this.#caller.nextTxnId();
    const count = rng.pick([1, 2, 2, 3]);
    const some = keys.filter(() => rng.chance(0.7)).slice(0, count);
    const chosen = rng.chance(this.#parts.largeShare) ? keys : some;
    if (chosen.length === 0) return;
    const attempt: Attempt = {
      mark: `${name}-${round}`,
      txnId,
      isPlain: rng.chance(this.#parts.plainShare),
      keys: chosen,
      attaches: rng.chance(0.3),
      hides: rng.chance(0.3) ? rng.chance(0.5) : undefined,
      beganAt: scheduler.now,
      read: new Map(),
      asked: undefined,
      answered: undefined,
      endedAt: Number.POSITIVE_INFINITY,
    };
    attempts.push(attempt);
    const leases = await this.#stage(attempt);
    const [first] = leases;
    if (first === undefined || rng.chance(0.08)) return;
    if (rng.chance(0.3)) this.#parts.look(chosen);
    await this.#decide(attempt, first, rng.chance(0.75) ? "commit" : "rollback");
  }

  async #stage(attempt: Attempt): Promise<readonly LeaseAddress[]> {
    const { rng, name } = this.#parts;
    const { isPlain } = attempt;
    const leases: LeaseAddress[] = [];
    for (const key of attempt.keys) {
      const isFirst = leases.length === 0;
      const ttlSeconds = this.#ttl(attempt, key);
      const txnId = isPlain && isFirst ? undefined : attempt.txnId;
      const request = { key, owner: name, txnId, ttlSeconds, blockSeconds: 5 };
      const granted = await this.#caller.call<AcquireResult>(`acquire ${key}`, (lockd, signal) =>
        lockd.acquire(request, { signal }),
      );
      const { leaseId, fencingToken } = granted;
      attempt.txnId = txnId ?? granted.txnId;
      leases.push({ key, leaseId, fencingToken, txnId: attempt.txnId });
    }
    for (const lease of leases) {
      const key = lease.key ?? "";
      await this.#append(attempt, lease);
      if (rng.chance(0.1)) {
        await this.#caller.call(`keep ${key}`, (lockd) =>
          lockd.keepAlive({ ...lease, ttlSeconds: this.#ttl(attempt, key) }),
        );
      }
    }
    return leases;
  }

  async #append({ mark, read, attaches, hides }: Attempt, lease: LeaseAddress): Promise<void> {
    const { rng, bodies } = this.#parts;
    const key = lease.key ?? "";
    const list = await this.#caller.call(`get ${key}`, async (lockd) =>
      bodies.listIn(await wholeBody((await lockd.get(lease)).body)),
    );
    read.set(key, list);
    if (rng.chance(0.25)) await this.#saveDraft(lease, list);
    const body = bodies.make([...list, mark], paddedSize(rng, 0.15));
    const request = { ...lease, queryHidden: hides };
    await this.#caller.call(`update ${key}`, (lockd) => lockd.update(request, body));
    if (!attaches) return;
    await this.#caller.call(`attach ${key}`, ({ attachments }) =>
      attachments.attach({ ...lease, name: attachmentName }, body),
    );
  }

  async #saveDraft(lease: LeaseAddress, list: readonly string[]): Promise<void> {
    const { rng, bodies, look } = this.#parts;
    const body = bodies.make([...list, draftMark], paddedSize(rng, 0.15));
    // Without the condition, a duplicate of this request could replace the final state.
    const request = { ...lease, ifVersion: list.length };
    await this.#caller.call(`draft ${lease.key}`, (lockd) => lockd.update(request, body));
    look([lease.key ?? ""]);
  }

  /**
   * Varied, so that some leases of a transaction expire long before the others. A plain lease
   * expires first, because the rollback of a joined lease that has expired may leave it alone.
   */
  #ttl({ isPlain, keys }: Attempt, key: string): number {
    if (isPlain) return key === keys[0] ? this.#parts.rng.pick([3, 6, 15]) : maxTtlSeconds;
    return this.#parts.rng.pick([3, 6, 15, 40]);
  }

  async #decide(attempt: Attempt, lease: LeaseAddress, state: TxnState): Promise<void> {
    const { rng, scheduler } = this.#parts;
    attempt.asked = state;
    const { txnId } = attempt;
    const rollback = state === "rollback";
    for (let time = 0; time < 3; time += 1) {
      try {
        // A decision by id leaves a plain lease alone.
        if (attempt.isPlain || rng.chance(0.5)) {
          const what = `release ${lease.key}`;
          await this.#caller.call(what, (lockd) => lockd.release({ ...lease, rollback }));
          // A release confirms that the lease is gone, not how the transaction ended.
          attempt.endedAt = scheduler.now;
          return;
        }
        const decided = await this.#caller.call(state, (lockd) =>
          lockd.transactions.decide({ txnId, state }),
        );
        attempt.answered = decided.state;
        attempt.endedAt = scheduler.now;
        return;
      } catch (error) {
        if (!(error instanceof GaveUp)) throw error;
      }
    }
  }
}
