/**
 * Enqueues under one unique key into a queue of the other clients: mostly with a replace, alone, in
 * batches and in transactions, and repeats its calls under their dedupe keys. At the end, the
 * commit of a prepared replace may arrive after a later one.
 */
import type { EnqueueRequest } from "../../../src/api/queues.ts";
import { isQueued, type Message, messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import type { TxnState } from "../../../src/engine/transactions/txn-record.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import { messageOptions, payloadBytes } from "../queue/clients.ts";
import type { QueueCall, QueueOutcome } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { simRandom } from "../sim-random.ts";

const queue = "q0";
const decider = "prices";
const unique = "one: é";
const prefix = `${messagePrefix}default/${queue}/`;

export class Debouncer implements Actor {
  readonly #deps: ActorDependencies;
  /** By id, the stored messages with the key. */
  readonly #stored = new Map<string, Message>();
  /** The payload of the last confirmed replace must run, unless an unconfirmed one does. */
  #latest: string | undefined;
  readonly #unconfirmed = new Set<string>();
  /** The transaction of the late commit, and the payload that has overtaken it. */
  #late: { readonly txnId: string; readonly overtaking: string } | undefined;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    deps.cluster.truth.watch((name, object) => {
      if (!name.startsWith(prefix)) return;
      this.#landing(name.slice(prefix.length), object && decodeMessage(name, object.bytes).message);
    });
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng, name } = this.#deps;
    const repeatable: QueueCall["run"][] = [];
    for (let round = 0; round < 10; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 2));
      const payload = `${name}.${round}`;
      const { group, priority, delaySeconds } = messageOptions(this.#deps, payload);
      const replace = rng.chance(0.8);
      const request = { queue, unique, replace, group, priority, delaySeconds, maxAttempts: 1_000 };
      const isStaged = rng.chance(0.2);
      const run = isStaged ? this.#staged(request, payload) : this.#direct(request, payload);
      if (!isStaged) repeatable.push(run);
      if ((await this.#call(run, payload)).kind !== "ok") this.#unconfirmed.add(payload);
      else if (replace) this.#latest = payload;
      if (repeatable.length > 0 && rng.chance(0.4)) await this.#call(rng.pick(repeatable));
    }
    if (rng.chance(0.5)) await this.#commitLate();
  }

  /** Only its database ends a prepared transaction. */
  async finish(): Promise<void> {
    if (this.#late !== undefined) await this.#decide(this.#late.txnId, "rollback");
  }

  async #commitLate(): Promise<void> {
    const { scheduler, rng, name } = this.#deps;
    const txnId = simRandom(rng, 0).xid();
    const overtaking = `${name}.overtaking`;
    this.#late = { txnId, overtaking };
    const request = { queue, unique, replace: true, maxAttempts: 1_000 };
    const payload = payloadBytes(rng, `${name}.late`);
    const staged = await this.#call((queues) => queues.enqueue({ ...request, txnId }, payload));
    if (staged.kind !== "ok" || (await this.#decide(txnId, "pending")).kind !== "ok") return;
    await scheduler.sleep(rng.between(2, 50));
    const later = this.#direct({ ...request, delaySeconds: rng.pick([0, 1]) }, overtaking);
    if ((await this.#call(later, overtaking)).kind === "ok") this.#latest = overtaking;
    else this.#unconfirmed.add(overtaking).add(`${name}.late`);
    await this.#decide(txnId, "commit");
  }

  #decide(txnId: string, state: TxnState): Promise<QueueOutcome> {
    return this.#call((_queues, _signal, { transactions }) =>
      transactions.decide({ txnId, state, decider }),
    );
  }

  check({ history, ledger, clockFaults }: Evidence, report: Report): void {
    const leases = ledger.leases.filter(({ message }) => message.unique?.key === unique);
    for (const { messageId, message, payload } of leases) {
      // After an unknown outcome, one dequeue may lease a message twice under the same id.
      const handed = history.handed
        .get(messageId)
        ?.find(
          (one) => one.leaseId === message.lease?.id && one.fencingToken === message.fencingToken,
        );
      if (handed !== undefined && handed.payload !== payload) {
        report("P08 payload", messageId, `was delivered as ${handed.payload}, not ${payload}`);
      }
    }
    // A fast clock may end the window of a dedupe key.
    if (clockFaults) return;
    for (const [payload, ofPayload] of Map.groupBy(leases, (one) => one.payload)) {
      const ids = [...new Set(ofPayload.map(({ messageId }) => messageId))];
      // A redrive in a group gives the message a new id.
      const deaths = ledger.deaths.filter((one) => one.payload === payload && one.letter.group);
      // A late commit repeats the later payload if that is in flight.
      const runs = payload === this.#late?.overtaking ? 2 : 1;
      if (ids.length > runs + deaths.length) report("P08 doubled", payload, `ran as ${ids}`);
    }
    const mayBeRemoved = history.operations.some(
      ({ verb, about }) => /cancel|purgeMessages/.test(verb) && about.unique === undefined,
    );
    if (this.#latest === undefined || mayBeRemoved) return;
    const hasRun = leases.some(
      ({ payload }) => payload === this.#latest || this.#unconfirmed.has(payload),
    );
    if (!hasRun) report("P08 lost", this.#latest, "the latest payload of its key never ran");
  }

  /** When a message gets a lease, the only other one with its key is its successor. */
  #landing(messageId: string, message: Message | undefined): void {
    const before = this.#stored.get(messageId);
    this.#stored.delete(messageId);
    if (!isQueued(message) || message.unique?.key !== unique) return;
    const others = [...this.#stored];
    this.#stored.set(messageId, message);
    if (message.lease === undefined || message.lease.id === before?.lease?.id) return;
    if (others.length <= 1 && others.every(([, one]) => one.unique?.follows === messageId)) return;
    this.#deps.cluster.violate(
      "P09 unique",
      `${messageId} runs beside ${others.map(([id]) => id)}`,
    );
  }

  #direct(request: EnqueueRequest, text: string): QueueCall["run"] {
    const { rng } = this.#deps;
    const payload = payloadBytes(rng, text);
    if (payload.length > text.length || rng.chance(0.7)) {
      const keyed = { ...request, dedupeKey: text, dedupeWindowSeconds: 86_400 };
      return (queues, signal) => queues.enqueue(keyed, payload, { signal });
    }
    const { queue: _, delaySeconds = 0, ...options } = request;
    const messages = [`${text} first`, text].map((one) => ({
      ...options,
      payload: Buffer.from(one),
      delayMs: delaySeconds * 1_000,
      sourceId: one,
    }));
    return async (queues, signal) =>
      (await queues.enqueueMany({ queue, messages }, { signal })).messages[1];
  }

  #staged(request: EnqueueRequest, text: string): QueueCall["run"] {
    const { rng } = this.#deps;
    const txnId = simRandom(rng, 0).xid();
    const payload = payloadBytes(rng, text);
    return async (queues, signal, { transactions }) => {
      const result = await queues.enqueue({ ...request, txnId, dedupeKey: text }, payload, {
        signal,
      });
      const { state } = await transactions.decide({ txnId, state: "commit" });
      if (state !== "commit") this.#unconfirmed.add(text);
      return result;
    };
  }

  #call(run: QueueCall["run"], payload?: string): Promise<QueueOutcome> {
    const { network, nodes, rng } = this.#deps;
    return network.call(
      rng.pick(nodes),
      { verb: "unique", about: { payload }, run },
      callTimeoutMs,
    );
  }
}
