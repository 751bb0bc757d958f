/**
 * A seeded teller: dequeues an order in a transaction, moves the money between two accounts,
 * replaces their statements, and commits all of it together. Sometimes it pauses too long,
 * vanishes, or repeats old calls long after their transaction has ended.
 */
import type { AcquireResult, LeaseAddress } from "../../../src/api/keys.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import type { TxnState } from "../../../src/api/transactions.ts";
import { Caller, GaveUp, type NodeCall } from "../caller.ts";
import { wholeBody } from "../response.ts";
import {
  accountOf,
  type BankAttempt,
  type BankDependencies,
  bytesOf,
  moved,
  type Order,
  ordersQueue,
  statementName,
} from "./accounts.ts";

/** Old calls a teller remembers. */
const oldCallsMax = 8;

interface Work {
  readonly attempt: BankAttempt;
  readonly delivery: Delivery;
  readonly leases: readonly LeaseAddress[];
}

interface Taken {
  readonly delivery: Delivery;
  readonly order: Order;
}

export class Teller {
  readonly #deps: BankDependencies;
  readonly #caller: Caller;
  readonly #oldCalls: { readonly what: string; readonly run: NodeCall<unknown> }[] = [];

  constructor(deps: BankDependencies) {
    this.#deps = deps;
    this.#caller = new Caller(deps);
  }

  run(): Promise<void> {
    return this.#caller.rounds(async () => {
      if (this.#deps.rng.chance(0.15)) await this.#repeatOldCall();
      await this.#round();
    });
  }

  async #round(): Promise<void> {
    const { rng } = this.#deps;
    const txnId = this.#caller.nextTxnId();
    const work = await this.#take(txnId);
    await this.#think();
    const leases: LeaseAddress[] = [];
    for (const key of work.attempt.keys) leases.push(await this.#acquire(key, txnId));
    await this.#think();
    for (const lease of leases) await this.#move(lease, work.attempt);
    if (rng.chance(this.#deps.receiptShare)) await this.#writeReceipts(work.attempt);
    if (rng.chance(0.08)) return;
    const joint = { ...work, leases };
    if (rng.chance(0.25)) await this.#rollBack(joint);
    else await this.#commit(joint);
  }

  /** Their keys sort between the two accounts, which thus get into different batches. */
  async #writeReceipts({ keys: [first], txnId }: BankAttempt): Promise<void> {
    for (const copy of [1, 2, 3]) {
      const lease = await this.#acquire(`${first}/${txnId}/${copy}`, txnId);
      await this.#caller.call("receipt", (lockd) => lockd.update(lease, Buffer.from("{}")));
    }
  }

  /** Pauses, sometimes for longer than a lease. */
  async #think(): Promise<void> {
    const { scheduler, rng } = this.#deps;
    if (rng.chance(0.12)) await scheduler.sleep(rng.between(500, 8_000));
  }

  async #take(txnId: string): Promise<{ attempt: BankAttempt; delivery: Delivery }> {
    const { rng, name, scheduler, history } = this.#deps;
    const request = {
      queue: ordersQueue,
      owner: name,
      txnId,
      waitSeconds: rng.pick([-1, 1, 3]),
      visibilityTimeoutSeconds: rng.pick([2, 5, 20, 40]),
    };
    const beganAt = scheduler.now;
    const { delivery, order } = await this.#caller.call("dequeue", async (lockd, signal) => {
      const [first] = await lockd.queues.dequeue(request, { signal });
      if (first === undefined) throw new TypeError("a dequeue without a message");
      const payload = Buffer.from(await wholeBody(first.payload)).toString();
      return { delivery: first, order: JSON.parse(payload) as Order } satisfies Taken;
    });
    const attempt: BankAttempt = {
      mark: txnId,
      txnId,
      keys: [order.from, order.to].sort(),
      beganAt,
      read: new Map(),
      asked: undefined,
      answered: undefined,
      endedAt: Number.POSITIVE_INFINITY,
      order,
      messageId: delivery.messageId,
      fencingToken: delivery.fencingToken,
      deliveredAt: scheduler.now,
      // Leases are reported in whole seconds, so this one may end a second earlier.
      leaseEndsAt: beganAt + (request.visibilityTimeoutSeconds - 1) * 1000,
      settledAt: undefined,
    };
    history.attempts.push(attempt);
    return { attempt, delivery };
  }

  async #acquire(key: string, txnId: string): Promise<LeaseAddress> {
    const { rng, name } = this.#deps;
    const ttlSeconds = rng.pick([3, 6, 15, 40]);
    const request = { key, owner: name, txnId, ttlSeconds, blockSeconds: 5 };
    const { leaseId, fencingToken } = await this.#caller.call<AcquireResult>(
      `acquire ${key}`,
      (lockd, signal) => lockd.acquire(request, { signal }),
    );
    return { key, leaseId, fencingToken, txnId };
  }

  /** State, new statement, old statement: in any order. */
  async #move(lease: LeaseAddress, attempt: BankAttempt): Promise<void> {
    const { rng } = this.#deps;
    const key = lease.key ?? "";
    const before = await this.#caller.call(`get ${key}`, async (lockd) => {
      const { exists, body } = await lockd.get(lease);
      return accountOf(exists ? body : undefined);
    });
    attempt.read.set(key, before.marks);
    const after = moved(before, key, attempt);
    const bytes = bytesOf(after);
    const steps: [string, NodeCall<unknown>][] = [
      [`update ${key}`, (lockd) => lockd.update(lease, bytes)],
      [
        `attach ${key}`,
        (lockd, signal) =>
          lockd.attachments.attach({ ...lease, name: statementName(after) }, bytes, { signal }),
      ],
    ];
    if (before.marks.length > 0) {
      const name = statementName(before);
      steps.push([`detach ${key}`, (lockd) => lockd.attachments.delete({ ...lease, name })]);
    }
    while (steps.length > 0) {
      const [step] = steps.splice(rng.below(steps.length), 1);
      if (step === undefined) break;
      const [what, run] = step;
      if (rng.chance(0.1)) this.#remember(what, run);
      await this.#caller.call(what, run);
    }
  }

  async #commit(work: Work): Promise<void> {
    const { rng } = this.#deps;
    work.attempt.asked = "commit";
    // A coordinator's decision is recorded first, then applied to one participant at a time.
    const isCoordinated = rng.chance(0.25);
    for (let time = 0; time < 3; time += 1) {
      const way = isCoordinated ? "coordinate" : rng.pick(["ack", "decide", "release"] as const);
      const { what, run, reportsOutcome } = this.#ending(work, way, "commit");
      if (rng.chance(0.2)) this.#remember(what, run);
      try {
        const response = await this.#caller.call(what, run);
        this.#ended(work.attempt, reportsOutcome ? (response as TxnState) : undefined);
        return;
      } catch (error) {
        if (!(error instanceof GaveUp)) throw error;
      }
    }
  }

  async #rollBack(work: Work): Promise<void> {
    const { rng } = this.#deps;
    work.attempt.asked = "rollback";
    const way = rng.pick(["nack", "decide", "release"] as const);
    const { what, run, reportsOutcome } = this.#ending(work, way, "rollback");
    if (rng.chance(0.2)) this.#remember(what, run);
    const response = await this.#caller.call(what, run);
    this.#ended(work.attempt, reportsOutcome ? (response as TxnState) : undefined);
  }

  #ended(attempt: BankAttempt, state: TxnState | undefined): void {
    const { now } = this.#deps.scheduler;
    attempt.answered = state;
    attempt.endedAt = now;
    if (state === "commit") attempt.settledAt = now;
  }

  /** `reportsOutcome`: the call's response states the outcome of the whole transaction. */
  #ending(
    { attempt, delivery, leases }: Work,
    way: "ack" | "nack" | "decide" | "coordinate" | "release",
    state: "commit" | "rollback",
  ): { readonly what: string; readonly run: NodeCall<unknown>; readonly reportsOutcome: boolean } {
    const { txnId } = attempt;
    const what = `${way} ${state} ${txnId}`;
    const { payload: _payload, ...address } = delivery;
    switch (way) {
      case "ack":
        return {
          what,
          reportsOutcome: true,
          run: async ({ queues }) => {
            await queues.ack(address);
            return state;
          },
        };
      case "nack":
        return {
          what,
          reportsOutcome: true,
          run: async ({ queues }) => {
            await queues.nack({ ...address, intent: "defer" });
            return state;
          },
        };
      case "decide":
      case "coordinate": {
        const term = way === "coordinate" ? { tcTerm: 1 } : {};
        const run: NodeCall<unknown> = async ({ transactions }) =>
          (await transactions.decide({ txnId, state, ...term })).state;
        return { what, reportsOutcome: true, run };
      }
      default: {
        const lease = this.#deps.rng.pick(leases);
        const rollback = state === "rollback";
        // A release confirms that the lease is gone, not how the transaction ended.
        return {
          what,
          reportsOutcome: false,
          run: (lockd) => lockd.release({ ...lease, rollback }),
        };
      }
    }
  }

  #remember(what: string, run: NodeCall<unknown>): void {
    this.#oldCalls.push({ what: `late ${what}`, run });
    if (this.#oldCalls.length > oldCallsMax) this.#oldCalls.shift();
  }

  async #repeatOldCall(): Promise<void> {
    if (this.#oldCalls.length === 0) return;
    const { what, run } = this.#deps.rng.pick(this.#oldCalls);
    await this.#caller.call(what, run).catch((error: unknown) => {
      if (!(error instanceof GaveUp)) throw error;
    });
  }
}
