/** A seeded client that moves messages from queue to queue, each in a transaction of its own. */
import type { Delivery, EnqueueResult } from "../../../src/api/queues.ts";
import type { TxnState } from "../../../src/api/transactions.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { Caller, type CallerDependencies, GaveUp } from "../caller.ts";
import { payloadBytes } from "../queue/clients.ts";
import { payloadText } from "../queue/delivery.ts";
import { wholeBody } from "../response.ts";

/** One transaction as its client saw it. */
export interface Move {
  /** Chosen by the client, or that of a plain delivery. */
  txnId: string;
  isPlain: boolean;
  /** The message it took; undefined: it only sends. */
  taken: string | undefined;
  /** The mark of each message that was confirmed as staged, by message id. */
  readonly sent: Map<string, string>;
  asked: TxnState | undefined;
  answered: TxnState | undefined;
}

export interface MoveClientDependencies extends CallerDependencies {
  readonly queues: readonly string[];
  readonly moves: Move[];
}

export class MoveClient {
  readonly #parts: MoveClientDependencies;
  readonly #caller: Caller;

  constructor(parts: MoveClientDependencies) {
    this.#parts = parts;
    this.#caller = new Caller(parts);
  }

  run(): Promise<void> {
    return this.#caller.rounds((at) => this.#session(at + 1));
  }

  async #session(count: number): Promise<void> {
    const { rng, moves, name, scheduler } = this.#parts;
    const move: Move = {
      txnId: this.#caller.nextTxnId(),
      isPlain: false,
      taken: undefined,
      sent: new Map(),
      asked: undefined,
      answered: undefined,
    };
    moves.push(move);
    if (rng.chance(0.2)) {
      // All must appear or none. Five do not fit into a small batch, if one has a group or a key.
      for (const letter of rng.pick(["ab", "abcde"])) {
        await this.#send(move, `${name}-${count}${letter}`);
      }
      await this.#decide(move, undefined);
      return;
    }
    move.isPlain = rng.chance(0.3);
    const delivery = await this.#take(move);
    if (delivery === undefined) return;
    move.txnId = delivery.txnId;
    const mark = payloadText(delivery.payload as Uint8Array);
    move.taken = mark;
    // Longer than some leases, so another consumer may get the message.
    if (rng.chance(0.3)) await scheduler.sleep(rng.between(0, 8_000));
    await this.#send(move, mark);
    if (rng.chance(0.2)) await scheduler.sleep(rng.between(0, 8_000));
    if (rng.chance(0.08)) return;
    await this.#decide(move, delivery);
  }

  async #take({ txnId: chosen, isPlain }: Move): Promise<Delivery | undefined> {
    const { rng, queues, name } = this.#parts;
    // A plain delivery that is not extended must not outlast the 30 s of the message that it sends.
    const visibilityTimeoutSeconds = rng.pick([2, 5, 15, isPlain ? 25 : 40]);
    const txnId = isPlain ? undefined : chosen;
    const request = { queue: rng.pick(queues), owner: name, waitSeconds: 2, txnId };
    const page = await this.#caller.call<readonly Delivery[]>("dequeue", async (lockd, signal) => {
      const taken = await lockd.queues.dequeue(
        { ...request, visibilityTimeoutSeconds },
        { signal },
      );
      return Promise.all(
        taken.map(async (one) => ({ ...one, payload: await wholeBody(one.payload) })),
      );
    });
    return page[0];
  }

  async #send(move: Move, mark: string): Promise<void> {
    const { rng, queues } = this.#parts;
    const { txnId } = move;
    const group = rng.chance(0.3) ? rng.pick(["g", "h"]) : undefined;
    const dedupeKey = rng.chance(0.4) ? `${mark}/${txnId}` : undefined;
    const request = { queue: rng.pick(queues), txnId, group, dedupeKey };
    const payload = payloadBytes(rng, mark, group);
    const answer = await this.#caller.call<EnqueueResult>(`send ${mark}`, (lockd) =>
      lockd.queues.enqueue(request, payload),
    );
    move.sent.set(answer.messageId, mark);
  }

  async #decide(move: Move, delivery: Delivery | undefined): Promise<void> {
    const { rng } = this.#parts;
    const { txnId } = move;
    const state = rng.chance(0.8) ? "commit" : "rollback";
    move.asked = state;
    for (let time = 0; time < 3; time += 1) {
      try {
        // A decision by id leaves a plain delivery alone.
        if (delivery !== undefined && (move.isPlain || rng.chance(0.5))) {
          const verb = state === "commit" ? "ack" : "nack";
          await this.#caller.call<unknown>(verb, (lockd) =>
            lockd.queues[verb](identityOf(delivery)),
          );
          move.answered = state;
        } else {
          const decided = await this.#caller.call(state, (lockd) =>
            lockd.transactions.decide({ txnId, state }),
          );
          move.answered = decided.state;
        }
        return;
      } catch (error) {
        if (!(error instanceof GaveUp)) throw error;
      }
    }
  }
}
