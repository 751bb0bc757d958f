/** Carries out one plan, on keys and queues of its own, and records what the calls confirmed. */

import type { LeaseAddress } from "../../../src/api/lockd.ts";
import { stateKeyOf } from "../../../src/api/names.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { type Caller, GaveUp, type NodeCall } from "../caller.ts";
import { defaultTtlSeconds, maxTtlSeconds, type SimNode } from "../node.ts";
import type { Scheduler } from "../scheduler.ts";
import {
  type Ending,
  hasHolder,
  isChosen,
  isCommit,
  isLease,
  type Join,
  type Plan,
} from "./plan.ts";

/** Something that a commit does: it changes a key, sends a message, or acks one. */
export interface Part {
  readonly kind: "key" | "sent" | "taken";
  /** The key, or the message's payload. */
  readonly name: string;
  /** It belongs to the first holder, and has not joined. */
  readonly isOwn: boolean;
}

/** A lease or delivery, and the process that its holder calls. */
type Holder = { readonly node: SimNode; readonly txnId: string } & (
  | { readonly kind: "lease"; readonly lease: LeaseAddress }
  | { readonly kind: "delivery"; delivery: Delivery }
);

export interface AttemptDependencies {
  readonly name: string;
  readonly caller: Caller;
  readonly scheduler: Scheduler;
  /** The first holder's process, and another one; the same if the store has no other. */
  readonly home: SimNode;
  readonly other: SimNode;
  readonly exclusive: boolean;
}

/** Deadlines are stored in whole seconds. */
const roundingMs = 1_000;

export class Attempt {
  readonly plan: Plan;
  readonly parts: Part[] = [];
  /** "ending" from the call that ends the transaction, "ended" once that has succeeded. */
  stage: "working" | "ending" | "ended" = "working";
  /** The error that stopped it before it had ended. */
  failure: string | undefined;
  /** The key of its job's state, once an earlier delivery has saved progress there. */
  stateKey: string | undefined;
  /** A key has joined in a process that knows the first holder's lease. */
  isFirstLeaseKnown = false;
  /** The time limits that may have passed before their holders had finished. */
  readonly overdue = new Set<"first lease" | "joined lease" | "deadline">();
  readonly #deps: AttemptDependencies;
  readonly #seconds: { readonly holder: Holder; readonly join: Join }[] = [];
  /** Lower bounds: of the first lease's end, the joined leases' ends, and the deadline. */
  #heldUntilMs = Number.POSITIVE_INFINITY;
  #joinedUntilMs = Number.POSITIVE_INFINITY;
  #deadlineMs: number | undefined;
  /** The life of the process that granted the first lease. */
  #life = 0;

  constructor(plan: Plan, deps: AttemptDependencies) {
    this.plan = plan;
    this.#deps = deps;
  }

  get name(): string {
    return this.#deps.name;
  }

  get hasOtherProcess(): boolean {
    return this.#deps.other !== this.#deps.home;
  }

  async run(): Promise<void> {
    try {
      const first = await this.#begin();
      await this.#work(first);
      this.stage = "ending";
      await this.#end(first);
      this.stage = "ended";
      if (this.plan.othersFinish) await this.#finishOthers(first);
    } catch (error) {
      if (!(error instanceof GaveUp)) throw error;
      if (this.stage !== "ended") this.failure = codeOf(error);
    }
  }

  async #begin(): Promise<Holder> {
    const { name, home, caller, scheduler } = this.#deps;
    const { source, ttlSeconds } = this.plan;
    const txnId = isChosen(source) ? caller.nextTxnId() : undefined;
    const withState = source === "stateful delivery";
    if (!isLease(source)) await this.#enqueue(home, name, true);
    if (withState) {
      const earlier = await this.#dequeue(home, name, { ttlSeconds, withState });
      await this.#change(earlier, "earlier");
      await this.#settle(earlier, "nack");
      this.stateKey = addressOf(earlier).key;
    }
    this.#life = home.process.life;
    this.#heldUntilMs = scheduler.now + ttlSeconds * 1_000;
    if (!isLease(source)) return this.#dequeue(home, name, { ttlSeconds, txnId, withState });
    return this.#acquire(home, name, { ttlSeconds, txnId });
  }

  async #work(first: Holder): Promise<void> {
    const { name, scheduler } = this.#deps;
    const { change, joins, workSeconds, renews, ttlSeconds, restartsAfterJoins } = this.plan;
    const isKeyChanged = change !== "never" || this.plan.ending === "update-and-release";
    if (first.kind === "lease" && isKeyChanged) this.parts.push({ kind: "key", name, isOwn: true });
    if (change === "before the joins") await this.#change(first, "later");
    for (const [at, join] of joins.entries()) {
      if (join.followsRestart) this.#restart();
      await this.#join(first, join, `${name}-j${at}`);
    }
    if (change === "after the joins") await this.#change(first, "later");
    if (restartsAfterJoins) this.#restart();
    const stepSeconds = renews ? ttlSeconds / 3 : workSeconds;
    for (let left = workSeconds; left > 0; left -= stepSeconds) {
      await scheduler.sleep(Math.min(left, stepSeconds) * 1_000);
      if (renews && left > stepSeconds) await this.#renew(first);
    }
  }

  async #join({ txnId, kind: firstKind }: Holder, join: Join, name: string): Promise<void> {
    const { home, other, exclusive, scheduler } = this.#deps;
    const node = join.isElsewhere ? other : home;
    const sentMs = scheduler.now;
    const hasGranted = (): boolean => node === home && home.process.isAlive(this.#life);
    if (join.kind === "message" || join.kind === "batch") {
      // Four messages and their join fit into a small batch, but most commits with them do not.
      const payloads = join.kind === "batch" ? [..."abcd"].map((one) => name + one) : [name];
      await this.#send(node, txnId, payloads);
      this.#extendDeadline(sentMs + defaultTtlSeconds * 1_000);
      if (hasGranted()) this.#extendDeadline(this.#heldUntilMs);
      return;
    }
    const request = { ttlSeconds: maxTtlSeconds, txnId };
    if (join.kind === "delivery") await this.#enqueue(node, name, false);
    const holder = await (join.kind === "delivery"
      ? this.#dequeue(node, name, request)
      : this.#acquire(node, name, request));
    // An id whose transaction has ended is replaced by a new one.
    if (holder.txnId !== txnId) throw refusal("new id");
    this.#seconds.push({ holder, join });
    const areKeys = firstKind === "lease" && holder.kind === "lease";
    this.isFirstLeaseKnown ||= areKeys && (exclusive || hasGranted());
    if (!hasHolder(join)) return;
    if (holder.kind === "lease") {
      this.parts.push({ kind: "key", name, isOwn: false });
      await this.#change(holder, "joined");
    }
    this.#joinedUntilMs = Math.min(this.#joinedUntilMs, sentMs + maxTtlSeconds * 1_000);
    this.#extendDeadline(sentMs + maxTtlSeconds * 1_000);
  }

  async #renew(first: Holder): Promise<void> {
    const { ttlSeconds } = this.plan;
    const untilMs = this.#deps.scheduler.now + ttlSeconds * 1_000;
    if (first.kind === "lease") {
      const request = { ...first.lease, ttlSeconds };
      await this.#call(first.node, "renew", (lockd) => lockd.keepAlive(request));
    } else {
      const request = { ...identityOf(first.delivery), extendBySeconds: ttlSeconds };
      const extended = await this.#call(first.node, "extend", ({ queues }) =>
        queues.extend(request),
      );
      first.delivery = { ...first.delivery, metaEtag: extended.metaEtag };
    }
    this.#heldUntilMs = untilMs;
    if (this.#deadlineMs !== undefined) this.#extendDeadline(untilMs);
  }

  async #end(first: Holder): Promise<void> {
    const { other, scheduler } = this.#deps;
    const { ending } = this.plan;
    const state = isCommit(ending) ? "commit" : "rollback";
    const second = this.#seconds.find(({ join }) => hasHolder(join))?.holder;
    if (ending === "expiry") {
      await scheduler.sleep(this.#heldUntilMs + 2 * roundingMs - scheduler.now);
    } else if (ending.endsWith("by id")) {
      const decided = await this.#call(other, ending, (lockd) =>
        lockd.transactions.decide({ txnId: first.txnId, state }),
      );
      if (decided.state !== state) throw refusal(decided.state);
    } else if (ending.startsWith("second holder") && second !== undefined) {
      await this.#settle(second, usualEnding(second, state === "commit"));
    } else {
      await this.#settle(first, ending);
    }
  }

  /** A job is nacked, so that its state must survive. Any of these calls may be refused. */
  async #finishOthers(first: Holder): Promise<void> {
    const isFirstLeft = /by id|second holder/.test(this.plan.ending);
    const holders = [...(isFirstLeft ? [first] : []), ...this.#seconds.map(({ holder }) => holder)];
    for (const holder of holders) {
      const commits = holder !== first || this.stateKey === undefined;
      await this.#settle(holder, usualEnding(holder, commits)).catch(codeOf);
    }
  }

  async #settle(holder: Holder, ending: Ending): Promise<void> {
    const call = <T>(run: NodeCall<T>): Promise<T> => this.#call(holder.node, ending, run);
    if (holder.kind === "delivery") {
      const claim = identityOf(holder.delivery);
      const alone = () =>
        call<unknown>(({ queues }) => queues[ending === "nack" ? "nack" : "ack"](claim));
      if (ending !== "batch ack") return void (await alone());
      const { queue, messageId, leaseId, fencingToken } = holder.delivery;
      const batch = { queue, messages: [{ messageId, leaseId, fencingToken }] };
      // Like a worker, the client acks a message alone if its batch is refused.
      await call<unknown>(({ queues }) => queues.ackMany(batch)).catch((error: unknown) => {
        if (codeOf(error) !== "invalid_body") throw error;
        return alone();
      });
    } else if (ending === "update-and-release") {
      const request = { ...holder.lease, release: "commit" } as const;
      await call((lockd) => lockd.update(request, Buffer.from('"last"')));
    } else {
      const flags = { rollback: ending === "rollback", decide: ending === "release with decide" };
      const { lost } = await call((lockd) => lockd.release({ ...holder.lease, ...flags }));
      if (lost === true) throw refusal("lost");
    }
  }

  async #acquire(node: SimNode, key: string, request: LeaseRequest): Promise<Holder> {
    const { leaseId, fencingToken, txnId } = await this.#call(node, `acquire ${key}`, (lockd) =>
      lockd.acquire({ ...request, key, owner: this.name, blockSeconds: -1 }),
    );
    return { kind: "lease", node, txnId, lease: { key, leaseId, fencingToken, txnId } };
  }

  /** Fills a queue, outside the transaction, with the one message that the attempt then takes. */
  async #enqueue(node: SimNode, queue: string, isOwn: boolean): Promise<void> {
    await this.#call(node, `enqueue ${queue}`, ({ queues }) =>
      queues.enqueue({ queue }, Buffer.from(queue)),
    );
    this.parts.push({ kind: "taken", name: queue, isOwn });
  }

  async #dequeue(node: SimNode, queue: string, asked: LeaseRequest): Promise<Holder> {
    const { ttlSeconds: visibilityTimeoutSeconds, ...rest } = asked;
    const request = { ...rest, queue, owner: this.name, visibilityTimeoutSeconds, waitSeconds: 5 };
    const [delivery] = await this.#call(node, `dequeue ${queue}`, ({ queues }, signal) =>
      queues.dequeue(request, { signal }),
    );
    if (delivery === undefined) throw refusal("empty");
    return { kind: "delivery", node, txnId: delivery.txnId, delivery };
  }

  async #send(node: SimNode, txnId: string, names: readonly string[]): Promise<void> {
    for (const name of names) this.parts.push({ kind: "sent", name, isOwn: false });
    const messages = names.map((name) => ({ payload: Buffer.from(name) }));
    const [only] = messages.length === 1 ? messages : [];
    await this.#call<unknown>(node, `send ${names}`, ({ queues }) =>
      only === undefined
        ? queues.enqueueMany({ queue: "sent", txnId, messages })
        : queues.enqueue({ queue: "sent", txnId }, only.payload),
    );
  }

  async #change(holder: Holder, value: string): Promise<void> {
    const address = addressOf(holder);
    await this.#call(holder.node, `update ${address.key}`, (lockd) =>
      lockd.update(address, Buffer.from(JSON.stringify(value))),
    );
  }

  #restart(): void {
    const { home } = this.#deps;
    if (!home.process.up) return;
    home.crash();
    home.restart();
  }

  #extendDeadline(untilMs: number): void {
    this.#deadlineMs = Math.max(this.#deadlineMs ?? 0, untilMs);
  }

  async #call<T>(node: SimNode, what: string, run: NodeCall<T>): Promise<T> {
    const { caller, name, scheduler } = this.#deps;
    try {
      return await caller.call(`${name}: ${what}`, run, node);
    } finally {
      this.#noteOverdue(scheduler.now + roundingMs);
    }
  }

  #noteOverdue(nowMs: number): void {
    if (nowMs > this.#joinedUntilMs) this.overdue.add("joined lease");
    if (this.stage === "ended") return;
    if (nowMs > this.#heldUntilMs) this.overdue.add("first lease");
    if (nowMs > (this.#deadlineMs ?? nowMs)) this.overdue.add("deadline");
  }
}

interface LeaseRequest {
  readonly ttlSeconds: number;
  readonly txnId?: string | undefined;
  readonly withState?: boolean;
}

function usualEnding({ kind }: Holder, commits: boolean): Ending {
  if (kind === "lease") return commits ? "release" : "rollback";
  return commits ? "ack" : "nack";
}

/** The lease of the holder's key, or of its job's state. */
function addressOf(holder: Holder): LeaseAddress {
  if (holder.kind === "lease") return holder.lease;
  const { leaseId, fencingToken, txnId } = holder.delivery.state ?? {};
  return { key: stateKeyOf(holder.delivery), leaseId, fencingToken, txnId };
}

/** For a response that is no error, but tells the caller that its request had no effect. */
function refusal(code: string): GaveUp {
  return new GaveUp({ kind: "failed", code, unknown: false });
}

/** @throws `error`, unless it is that of a failed call */
function codeOf(error: unknown): string {
  if (!(error instanceof GaveUp)) throw error;
  return error.outcome.kind === "failed" ? error.outcome.code : error.outcome.kind;
}
