/** A transaction as an HTTP client runs it, and the checks of what it has left on each island. */
import assert from "node:assert/strict";
import { buffer, text } from "node:stream/consumers";
import { chunksOf } from "../../src/api/bodies.ts";
import type { Outcome } from "../../src/api/islands.ts";
import type { AcquireResult, Lockd } from "../../src/api/lockd.ts";
import type { TxnParticipant, TxnResult } from "../../src/api/transactions.ts";
import type { Island } from "./harness/cluster.ts";
import type { Server } from "./harness/server.ts";
import { Disturbed, hasOwner, type Stage } from "./stage.ts";

/** Outlasts every scenario, so that nothing is freed merely because a lease has ended. */
export const longSeconds = 1_500;

/**
 * The two kinds of caller of `decide`. One that names the cluster is served without a leader; a
 * bare one, as a released program may be, is refused then.
 */
export type Caller = "bare" | "names the cluster";

interface TxnOptions {
  readonly isLocal?: boolean;
  /** Each key also gets an attachment, large enough to be stored apart from its record. */
  readonly attaches?: boolean;
}

export class Txn {
  readonly id: string;
  /** The same on every island. */
  readonly key: string;
  readonly isLocal: boolean;
  readonly participants: TxnParticipant[] = [];
  readonly #stage: Stage;
  readonly #leases = new Map<Island, AcquireResult>();
  readonly #attachment: Buffer | undefined;

  constructor(stage: Stage, { isLocal = false, attaches = true }: TxnOptions = {}) {
    this.#stage = stage;
    this.id = stage.newId();
    this.key = `key/${this.id}`;
    this.isLocal = isLocal;
    this.#attachment = attaches ? Buffer.from(this.id.repeat(1_000)) : undefined;
  }

  /** A new transaction that has changed its key on each of these islands. */
  static async staged(stage: Stage, islands: readonly Island[]): Promise<Txn> {
    const txn = new Txn(stage);
    await Promise.all(islands.map((island) => txn.save(island)));
    return txn;
  }

  async acquire(island: Island): Promise<AcquireResult> {
    const known = this.#leases.get(island);
    if (known !== undefined) return known;
    const { id: txnId, key, isLocal: txnLocal } = this;
    const request = { key, txnId, txnLocal, owner: "matrix", idempotencyKey: txnId };
    const lease = await this.#stage.repeat(() =>
      island.lockd.acquire({ ...request, ttlSeconds: longSeconds, blockSeconds: -1 }),
    );
    assert.equal(lease.txnId, txnId);
    this.#leases.set(island, lease);
    this.add(island, key);
    return lease;
  }

  async save(island: Island): Promise<void> {
    const lease = await this.acquire(island);
    const { lockd } = island;
    const attachment = this.#attachment;
    await this.#stage.repeat(() => lockd.update(lease, Buffer.from(this.#state)));
    if (attachment === undefined) return;
    await this.#stage.repeat(() =>
      lockd.attachments.attach({ ...lease, name: "file" }, attachment),
    );
  }

  add({ backendHash }: Island, key: string): void {
    this.participants.push({ namespace: "default", key, backendHash });
  }

  /** One attempt, which names all participants. */
  decide(at: { lockd: Lockd }, state: Outcome, caller: Caller = "bare"): Promise<TxnResult> {
    const { id: txnId, participants, isLocal: txnLocal } = this;
    const clusterId = caller === "bare" ? undefined : this.#stage.clusterId;
    return at.lockd.transactions.decide({ txnId, state, participants, txnLocal, clusterId });
  }

  /** Repeats the decision until it is confirmed. */
  async end(at: Island, state: Outcome, caller?: Caller): Promise<void> {
    const result = await this.#stage.repeat(() => this.decide(at, state, caller));
    assert.equal(result.state, state);
  }

  /** Decides as a client that may not coordinate does: by releasing its key. */
  async release(island: Island, state: Outcome): Promise<void> {
    const request = { ...(await this.acquire(island)), rollback: state === "rollback" };
    assert(!(await this.#stage.repeat(() => island.ordinary.release(request))).lost);
  }

  /**
   * Has the leader decide, and holds it before it sends the outcome to the other islands. It is
   * cut off from `unaware`, which therefore neither votes nor hears of the outcome.
   */
  async decideAndHold(state: Outcome, unaware: Server): Promise<{ response: Promise<unknown> }> {
    const { cluster, leader } = this.#stage;
    leader.server.closeGate(this.id);
    cluster.network.partition(leader.server, unaware, "reset");
    let early: { readonly cause: unknown } | undefined;
    const response = this.decide(leader.server, state).catch((error: unknown) => error);
    void response.then((cause) => {
      early = { cause };
    });
    const isHeld = () => leader.server.isAtGate(this.id);
    await cluster.until("the leader's decision", () => isHeld() || early !== undefined);
    if (early !== undefined) throw new Disturbed("the leader did not stop at its gate", early);
    return { response };
  }

  /** Waits until the key is free. A commit must then show exactly once, a rollback not at all. */
  async expect(state: Outcome, islands = [...this.#leases.keys()].filter(hasOwner)): Promise<void> {
    await Promise.all(islands.map((island) => this.#expectOn(island, state)));
  }

  /** The key must still be held, with its changes staged and invisible. */
  async expectHeld({ name, lockd }: Island): Promise<void> {
    const status = await this.#stage.repeat(() => lockd.status({ key: this.key }));
    assert.partialDeepStrictEqual(status, { txnId: this.id, staged: true, version: 0 }, name);
  }

  get #state(): string {
    return JSON.stringify({ txn: this.id });
  }

  async #expectOn({ name, lockd }: Island, state: Outcome): Promise<void> {
    const stage = this.#stage;
    const address = { key: this.key, public: true };
    await stage.cluster.until(`${this.key} to be free on ${name}`, async () => {
      const { held, staged } = await lockd.status(address).catch(freeIfUnknown);
      return !held && !staged;
    });
    const { version, body } = await stage.repeat(() => lockd.get(address));
    const found = { on: name, version, state: await text(chunksOf(body)) };
    const expected = state === "commit" ? { version: 1, state: this.#state } : noState;
    assert.deepEqual(found, { on: name, ...expected });
    if (this.#attachment === undefined) return;
    const retrieve = () => lockd.attachments.retrieve({ ...address, name: "file" });
    if (state === "rollback") return void (await stage.refusal("attachment_not_found", retrieve));
    const content = await buffer(chunksOf((await stage.repeat(retrieve)).body));
    assert(content.equals(this.#attachment), `the attachment on ${name} differs`);
  }
}

const noState = { version: 0, state: "" };

function freeIfUnknown(error: unknown) {
  if ((error as { code?: string }).code !== "not_found") throw error;
  return { held: false, staged: false };
}
