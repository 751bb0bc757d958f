/**
 * Runs transactions on the queues of the other clients. Each may take a message, appends its mark
 * to keys, and sends messages. With a `decider` it prepares them, and plays that database too.
 */
import type { ServedLockd } from "../../../src/api/lockd.ts";
import type { TxnState } from "../../../src/api/transactions.ts";
import { Caller, GaveUp } from "../caller.ts";
import { batchCall, dequeueCall, enqueueCall } from "../queue/calls.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import { batchParts, messageOptions, payloadBytes } from "../queue/clients.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import type { Enqueued } from "../queue/history.ts";
import { isUncertain, type QueueCall, type QueueOutcome } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { wholeBody } from "../response.ts";
import { type Attempt, checkTransactions, marksIn } from "./transaction-checks.ts";

/** The users of exact keys make this namespace exact, unless a transaction has come first. */
const namespace = "a";
const keys = ["Ledger", "Ann+1@x: é/Orders"];

interface TransactorOptions {
  readonly decider?: string | undefined;
  readonly sendsBatches?: boolean;
}

export class Transactor implements Actor {
  readonly #deps: ActorDependencies;
  readonly #decider: string | undefined;
  readonly #sendsBatches: boolean;
  readonly #caller: Caller;
  readonly #attempts: Attempt[] = [];

  constructor(deps: ActorDependencies, { decider, sendsBatches = false }: TransactorOptions = {}) {
    this.#sendsBatches = sendsBatches;
    this.#deps = deps;
    this.#decider = decider;
    this.#caller = new Caller({ ...deps, rounds: 3, pauseMs: deps.scenario.pauseMs * 2 });
  }

  run(): Promise<void> {
    return this.#caller.rounds((round) => this.#transact(`${this.#deps.name}.${round}`));
  }

  /** Settles what is still prepared, as the next program with access to the database would. */
  async finish(): Promise<void> {
    const decider = this.#decider;
    if (decider === undefined) return;
    const { transactions } = await this.#caller.call("list", (lockd) =>
      lockd.transactions.list({ decider }),
    );
    for (const attempt of this.#attempts) {
      if (transactions.some(({ txnId }) => txnId === attempt.txnId)) await this.#decide(attempt);
    }
  }

  check(evidence: Evidence, report: Report): void {
    checkTransactions(evidence, this.#deps.cluster.truth, this.#attempts, report);
  }

  async #transact(mark: string): Promise<void> {
    const { rng, scheduler } = this.#deps;
    const txnId = this.#caller.nextTxnId();
    const attempt: Attempt = { txnId, mark, keys: [], sent: [], wanted: "rollback" };
    this.#attempts.push(attempt);
    const linger = () => scheduler.sleep(rng.between(0, rng.chance(0.2) ? 6_000 : 300));
    if (rng.chance(0.7)) await this.#take(attempt);
    for (const key of keys) if (rng.chance(0.5)) await this.#append(attempt, key);
    for (let at = rng.pick([1, 1, 2]); at > 0; at -= 1) await this.#send(attempt, `${mark}.${at}`);
    if (this.#sendsBatches) await this.#sendBatch(attempt, `${mark}.batch`);
    await linger();
    if (this.#decider !== undefined) {
      if ((await this.#ask(attempt, "pending")) !== "pending") return;
      attempt.preparedMs = scheduler.now;
      await linger();
    }
    if (rng.chance(0.8)) attempt.wanted = "commit";
    // The program dies here.
    if (rng.chance(0.1)) return;
    await this.#decide(attempt);
  }

  async #take(attempt: Attempt): Promise<void> {
    const { rng, name, scenario } = this.#deps;
    const ask = { waitSeconds: 1, pageSize: 1, visibilitySeconds: rng.pick([2, 5, 15]) };
    const call = dequeueCall(`q${rng.below(scenario.queues)}`, name, {
      ...ask,
      txnId: attempt.txnId,
    });
    const outcome = await this.#call(call);
    if (outcome.kind === "failed" && outcome.code === "waiting") return;
    [attempt.taken] = responseOf<readonly SeenDelivery[]>(outcome);
  }

  async #append(attempt: Attempt, key: string): Promise<void> {
    const { rng, name } = this.#deps;
    const { txnId, mark } = attempt;
    const ttlSeconds = rng.pick([2, 5, 15]);
    const request = { namespace, key, owner: name, txnId, ttlSeconds, blockSeconds: 3 };
    const granted = await this.#caller.call(`acquire ${key}`, (lockd, signal) =>
      lockd.acquire(request, { signal }),
    );
    // A transaction that is over gives the lease a new id.
    if (granted.txnId !== txnId) throw new GaveUp({ kind: "ok", response: granted });
    const lease = {
      namespace,
      key,
      txnId,
      leaseId: granted.leaseId,
      fencingToken: granted.fencingToken,
    };
    const marks = await this.#caller.call(`get ${key}`, async (lockd) => {
      const { exists, body } = await lockd.get(lease);
      return exists ? marksIn(await wholeBody(body)) : [];
    });
    // Some states are too large for their record.
    const padding = " ".repeat(rng.chance(0.2) ? 9_000 : 0);
    const body = Buffer.from(JSON.stringify({ marks: [...marks, mark], padding }));
    await this.#caller.call(`update ${key}`, (lockd) => lockd.update(lease, body));
    attempt.keys.push({ namespace, key });
  }

  async #send(attempt: Attempt, payload: string): Promise<void> {
    const { rng, scenario } = this.#deps;
    const queue = `q${rng.below(scenario.queues)}`;
    const request = { queue, txnId: attempt.txnId, ...messageOptions(this.#deps, payload) };
    const bytes = payloadBytes(rng, payload, request.group);
    const outcome = await this.#call(enqueueCall(request, payload, bytes));
    const { messageId, duplicate } = responseOf<Enqueued>(outcome);
    if (!duplicate) attempt.sent.push({ queue, messageId, dedupeKey: request.dedupeKey });
  }

  /** Repeats the batch after a lost response, and sometimes although it has the response. */
  async #sendBatch(attempt: Attempt, batch: string): Promise<void> {
    const { rng, scenario } = this.#deps;
    const queue = `q${rng.below(scenario.queues)}`;
    const parts = batchParts(this.#deps, batch);
    const call = batchCall(queue, batch, parts, { txnId: attempt.txnId });
    let outcome = await this.#call(call);
    for (let retry = 0; retry < 3 && (isUncertain(outcome) || rng.chance(0.3)); retry += 1) {
      outcome = await this.#call(call);
    }
    for (const [at, { messageId, duplicate }] of responseOf<Enqueued[]>(outcome).entries()) {
      if (!duplicate) attempt.sent.push({ queue, messageId, dedupeKey: parts[at]?.dedupeKey });
    }
  }

  async #decide(attempt: Attempt): Promise<void> {
    for (let time = 0; time < 3 && attempt.answered === undefined; time += 1) {
      attempt.answered = await this.#ask(attempt, attempt.wanted);
    }
  }

  /** The state of the transaction afterwards; undefined if the call failed. */
  async #ask({ txnId, taken }: Attempt, state: TxnState): Promise<TxnState | undefined> {
    const decider = this.#decider;
    const isAck = state === "commit" && decider === undefined && this.#deps.rng.chance(0.3);
    const ask = async ({ queues, transactions }: ServedLockd): Promise<TxnState> => {
      if (!isAck || taken === undefined)
        return (await transactions.decide({ txnId, state, decider })).state;
      await queues.ack(taken);
      return state;
    };
    const run: QueueCall["run"] = (_queues, _signal, lockd) => ask(lockd);
    const outcome = await this.#call({ verb: "decide", about: { txnId, state, decider }, run });
    return outcome.kind === "ok" ? (outcome.response as TxnState) : undefined;
  }

  #call(call: QueueCall): Promise<QueueOutcome> {
    const { network, nodes, rng } = this.#deps;
    return network.call(rng.pick(nodes), call, callTimeoutMs);
  }
}

/** @throws GaveUp */
function responseOf<Response>(outcome: QueueOutcome): Response {
  if (outcome.kind !== "ok") throw new GaveUp(outcome);
  return outcome.response as Response;
}
