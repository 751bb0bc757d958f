/**
 * One transaction that moves money. An account is a key whose state lists its entries by
 * transaction; money also travels as a message, until somebody takes that and credits it.
 */
import { failure, type LockdError } from "../../../src/api/errors.ts";
import type { Outcome } from "../../../src/api/islands.ts";
import type { StateResult } from "../../../src/api/lockd.ts";
import type { AckRequest } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { identityOf, textOf } from "../../conformance/queue-fixture.ts";
import { type LeaseRef, wholeBody } from "../response.ts";
import { epochMs } from "../sim-clock.ts";
import { type Server, timedId } from "./server.ts";
import type { Stage } from "./stage.ts";

/** What a server has confirmed as staged. */
export type Part = {
  readonly server: Server;
  /** The server's count at the time; if it has grown, the part may have gone with the store. */
  readonly losses: number;
  readonly amount: number;
} & (
  | { readonly kind: "entry"; readonly lease: LeaseRef; readonly hasReceipt: boolean }
  | { readonly kind: "sent"; readonly messageId: string }
  | { readonly kind: "taken"; readonly messageId: string; readonly delivery: AckRequest }
);

export type Entries = Readonly<Record<string, number>>;

export const queue = "money";

export async function entriesOf(state: StateResult | undefined): Promise<Entries> {
  if (state?.exists !== true) return {};
  return JSON.parse(Buffer.from(await wholeBody(state.body)).toString());
}

const json = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));

export class Transfer {
  readonly txnId: string;
  readonly parts: Part[] = [];
  /** True once all parts are staged and a commit was sent; others may then repeat it. */
  isMeant = false;
  ttlSeconds = 30;
  /** As the library does; only then may an island coordinate a `decide` by itself. */
  namesCluster = false;
  readonly #stage: Stage;
  #clusterId: string | undefined;

  constructor(stage: Stage, number: number) {
    this.#stage = stage;
    this.txnId = timedId(epochMs + stage.scheduler.now, `${String(number).padStart(12, "0")}g`);
  }

  /** These three are false if the part may be missing; the transfer must then not commit. */
  async enter(server: Server, key: string, amount: number, hasReceipt = false): Promise<boolean> {
    const { txnId, ttlSeconds } = this;
    const { losses } = server;
    const options = { key, txnId, ttlSeconds, owner: txnId, txnLocal: false, blockSeconds: 3 };
    const granted = await this.#call(server, `acquire ${key}`, async (engine, signal) => {
      const { state, ...lease } = await engine.acquire(
        { ...options, returnState: true },
        { signal },
      );
      return { lease, entries: await entriesOf(state ?? (await engine.get(lease))) };
    });
    // Another id says that this transaction is over.
    if (granted?.lease.txnId !== txnId) return false;
    const { lease, entries } = granted;
    const staged = await this.#call(server, `update ${key}`, async (engine) => {
      const updated = await engine.update(lease, json({ ...entries, [txnId]: amount }));
      if (hasReceipt) await engine.attachments.attach({ ...lease, name: txnId }, json(amount));
      return updated;
    });
    if (staged) this.parts.push({ kind: "entry", server, losses, amount, lease, hasReceipt });
    return staged !== undefined;
  }

  async send(server: Server, amount: number): Promise<boolean> {
    const { losses } = server;
    const request = { queue, txnId: this.txnId, txnLocal: false, maxAttempts: 1_000 };
    const sent = await this.#call(server, "enqueue", ({ queues }) =>
      queues.enqueue(request, json(amount)),
    );
    if (sent?.txnId !== this.txnId) return false;
    this.parts.push({ kind: "sent", server, losses, amount, messageId: sent.messageId });
    return true;
  }

  /** Takes a message, and notes in its state who did. */
  async take(server: Server): Promise<boolean> {
    const { txnId, ttlSeconds: visibilityTimeoutSeconds } = this;
    const { losses } = server;
    const options = { txnId, txnLocal: false, withState: true, waitSeconds: 1 };
    const request = { ...options, queue, owner: txnId, visibilityTimeoutSeconds };
    const taken = await this.#call(server, "dequeue", async (engine, signal) => {
      const [found] = await engine.queues.dequeue(request, { signal });
      if (found?.txnId !== txnId) return undefined;
      const { messageId, state } = found;
      await engine.update({ ...state, key: `q/${queue}/state/${messageId}` }, json({ txnId }));
      return { messageId, amount: -Number(await textOf(found)), delivery: identityOf(found) };
    });
    if (taken) this.parts.push({ kind: "taken", server, losses, ...taken });
    return taken !== undefined;
  }

  /** Renews the leases of its keys, and with them the transaction. */
  async keepAlive(): Promise<void> {
    for (const part of this.parts) {
      if (part.kind !== "entry") continue;
      const request = { ...part.lease, ttlSeconds: this.ttlSeconds };
      await this.#call(part.server, "keepalive", (engine) => engine.keepAlive(request));
    }
  }

  /** These three return the outcome if the response names it. */
  decide(server: Server, state: Outcome): Promise<Outcome | undefined> {
    const { txnId } = this;
    const clusterId = this.namesCluster ? this.#clusterAt(server) : undefined;
    return this.#end(server, "decide", state, async ({ transactions }) => {
      const decided = await transactions.decide({ txnId, state, clusterId, txnLocal: false });
      return decided.state === "pending" ? undefined : decided.state;
    });
  }

  /** By releasing a key, or by settling a delivery. */
  endBy(part: Part, state: Outcome): Promise<Outcome | undefined> {
    if (part.kind === "sent") return this.decide(part.server, state);
    return this.#end(part.server, `end ${part.kind}`, state, async (engine) => {
      if (part.kind === "taken") {
        await engine.queues[state === "commit" ? "ack" : "nack"](part.delivery);
        return state;
      }
      const { lost } = await engine.release({ ...part.lease, rollback: state === "rollback" });
      // Releasing a lease that is gone succeeds, whatever has ended it.
      if (state === "rollback" || part.losses !== part.server.losses) return undefined;
      return lost === true ? "rollback" : "commit";
    });
  }

  replay(server: Server): Promise<Outcome | undefined> {
    return this.#end(server, "replay", undefined, async ({ transactions }) => {
      const { state } = await transactions.replay({ txnId: this.txnId });
      return state === "pending" ? undefined : state;
    });
  }

  /** The cluster of the first island that the transfer has called. */
  #clusterAt({ disk }: Server): string | undefined {
    this.#clusterId ??= disk.acceptorState?.config?.clusterId;
    return this.#clusterId;
  }

  /** The oracle sees the response even if the client does not. */
  #end(
    server: Server,
    verb: string,
    wanted: Outcome | undefined,
    run: (engine: Engine) => Promise<Outcome | undefined>,
  ): Promise<Outcome | undefined> {
    this.isMeant ||= wanted === "commit";
    return this.#call(server, `${verb} ${wanted ?? ""}`, async (engine) => {
      const state = await run(engine).catch((error: LockdError) => {
        const named = /already decided: (commit|rollback)/.exec(error.message)?.[1];
        if (named !== undefined) return named as Outcome;
        if (error.code !== "txn_fanout_failed") throw error;
        return wanted;
      });
      const by = server.name;
      if (state !== undefined) this.#stage.oracle.claim(this.txnId, { state, by, how: "answered" });
      return state;
    });
  }

  async #call<Result>(
    server: Server,
    what: string,
    run: (engine: Engine, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result | undefined> {
    this.#clusterAt(server);
    const reply = await this.#stage.call(server, `${what} ${this.txnId}`, (engine, signal) => {
      // An island that has left recognises older transactions by its clock. If that is wrong, it
      // takes the library's check that all islands are of one cluster.
      const isForeign =
        server.isApart && server.disk.acceptorState?.config?.clusterId !== this.#clusterId;
      if (isForeign && this.#stage.layout.hasWrongClocks)
        throw failure("tc_unavailable", "it has left");
      return run(engine, signal);
    });
    return "answer" in reply ? reply.answer : undefined;
  }
}
