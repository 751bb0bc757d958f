/** Sees every request at its node and every durable write of a key, and checks the turns. */
import type { KeyRecord, Lease } from "../../../src/engine/keys/key-record.ts";
import { yieldMsMax } from "../../../src/engine/keys/leases/wait-queues.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import type { WriteBatch } from "../../../src/ports/store.ts";
import { entryValidMs } from "../../../src/ports/waiter-registry.ts";
import type { Cluster } from "../cluster.ts";
import type { SimNode } from "../node.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";

/** Requests that arrive closer together may be served in either order. */
const togetherMs = 50;
/** How long a key may stay free while somebody waits for it. */
const delayMsMax = 3_000;
/** How long a lease may last whose caller has gone, or has not been told of it. */
const unusedMsMax = 150;

/** What a run must bring about now and then, if it is to prove anything. */
export const situations = [
  "hand-overs",
  "hand-overs to a transaction",
  "aborts in a hand-over",
  "aborts in a hand-over with abandon",
  "aborts in a hand-over with a repeat",
  "deadlines in a hand-over",
  "deadlines in a hand-over with an idempotency key",
  "hand-overs of unknown outcome",
  "crashes before the response",
  "turns after another node's",
  "stops of a node with waiters",
  "slots",
] as const;

type Situation = (typeof situations)[number];

/** One caller's wish for the key or a slot, through all its requests. */
export interface Turn {
  /** Unique in the run. */
  readonly owner: string;
  readonly node: SimNode;
  readonly hasKey: boolean;
  /** What its caller does after an abort. */
  readonly afterAbort: "nothing" | "abandon" | "repeat";
  /** Its place in the queue lies between these times. */
  earliestMs?: number;
  latestMs?: number;
  /** Set while a request of it waits at its node. */
  waiting?: { readonly sinceMs: number; readonly life: number } | undefined;
  /** From then on it takes a free key out of turn. */
  lateMs: number;
  /** From then on its lease may end: the caller has asked for that, or has gone. */
  isOver?: boolean;
  /** When it was certain that it will never use a lease. */
  goneMs?: number;
  /** When the last write with its lease was sent, and whether that has replaced a running lease. */
  sentMs?: number;
  isHanded?: boolean;
  /** Aborts its waiting request at the node. */
  abort?: () => void;
  /** True if its last request has ended by an abort. */
  isAborted?: boolean;
}

interface OracleOptions {
  /** Record names of the key, or of the slots. */
  readonly names: readonly string[];
  readonly hasSlots: boolean;
  /** False if faults may delay or lose anything, so that only exclusion is checked. */
  readonly isTimely: boolean;
  readonly onHandOver: (turn: Turn) => void;
}

export class Oracle {
  readonly turns = new Map<string, Turn>();
  readonly counts: Partial<Record<Situation, number>> = {};
  readonly #cluster: Cluster;
  readonly #scheduler: Scheduler;
  readonly #options: OracleOptions;
  readonly #stored = new Map<string, { readonly record: KeyRecord; readonly atMs: number }>();
  /**
   * By node, and over all: when a process or a caller with a reservation last stopped or went on.
   */
  readonly #stoppedMs = new Map<SimNode, number>();
  #disturbedMs = 0;
  /** Until then a waiter that has missed its turn may be listed, and no order is promised. */
  #unorderedUntilMs = 0;
  #lastNode: SimNode | undefined;

  constructor(cluster: Cluster, scheduler: Scheduler, options: OracleOptions) {
    this.#cluster = cluster;
    this.#scheduler = scheduler;
    this.#options = options;
    cluster.truth.watch((name, object) => {
      if (object === undefined || !options.names.includes(name)) return;
      this.#written(name, decodeRecord(name, object.bytes).record);
    });
  }

  /** Runs a waiting request of the turn at its node. */
  async waits<T>(turn: Turn, signal: AbortSignal, request: () => Promise<T>): Promise<T> {
    const sinceMs = this.#scheduler.now;
    const waiting = { sinceMs, life: turn.node.process.life };
    turn.earliestMs ??= sinceMs;
    turn.waiting = waiting;
    turn.isAborted = false;
    const stopCounting = turn.node.process.onDeath(() => {
      if (turn.isHanded) this.count("crashes before the response");
    });
    try {
      return await request();
    } catch (error) {
      turn.isAborted = signal.aborted;
      // With an idempotency key, a caller that has heard nothing may come back for its lease.
      if (!signal.aborted || !turn.hasKey) {
        turn.isOver = true;
        turn.goneMs = this.#scheduler.now;
      }
      if (turn.isHanded) this.#countAbort(turn);
      throw error;
    } finally {
      stopCounting();
      const { isHanded, sentMs = 0, lateMs, hasKey } = turn;
      if (isHanded && sentMs < lateMs && lateMs < this.#scheduler.now) {
        this.count(`deadlines in a hand-over${hasKey ? " with an idempotency key" : ""}`);
      }
      // A request that leaves at once has not got a place yet.
      if (this.#scheduler.now - sinceMs > togetherMs) turn.latestMs ??= sinceMs;
      if (turn.waiting === waiting) turn.waiting = undefined;
    }
  }

  /** Call when a node is killed, frozen or thawed. */
  stopped(node: SimNode): void {
    if (this.#waiting().some((turn) => turn.node === node)) {
      this.count("stops of a node with waiters");
    }
    this.#stoppedMs.set(node, this.#scheduler.now);
    this.disturbed();
  }

  disturbed(): void {
    this.#disturbedMs = this.#scheduler.now;
  }

  /** The waiting turn to which this batch grants a lease. */
  granteeOf(batch: WriteBatch): Turn | undefined {
    const step = batch.find(({ name }) => this.#options.names.includes(name));
    if (step?.kind !== "put") return undefined;
    const turn = this.turns.get(decodeRecord(step.name, step.bytes).record.lease?.owner ?? "");
    return turn?.waiting && turn;
  }

  /** No key stays free while somebody waits, and none stays with a caller that has gone. */
  checkProgress(): void {
    const { now } = this.#scheduler;
    const [first] = this.#waiting().sort((a, b) => a.waiting.sinceMs - b.waiting.sinceMs);
    for (const name of this.#options.names) {
      const { record, atMs = 0 } = this.#stored.get(name) ?? {};
      const freeMs = this.#freeSinceMs(name);
      const sinceMs = Math.max(freeMs, this.#disturbedMs, first?.waiting.sinceMs ?? now);
      if (now - sinceMs > delayMsMax) {
        this.#cluster.violate("W03 delay", `${name} is free, and ${first?.owner} still waits`);
      }
      const holder = freeMs > now ? this.turns.get(record?.lease?.owner ?? "") : undefined;
      if (holder === undefined || this.#wasStopped(holder)) continue;
      const isLong = (fromMs = now): boolean => now - Math.max(fromMs, atMs) > unusedMsMax;
      if (isLong(holder.goneMs)) {
        this.#cluster.violate("W04 gone", `${name} stays with ${holder.owner}, who has gone`);
      } else if (isLong(holder.waiting?.sinceMs)) {
        this.#cluster.violate("W05 untold", `${holder.owner} has ${name}, and still waits`);
      }
    }
  }

  count(situation: Situation): void {
    this.counts[situation] = (this.counts[situation] ?? 0) + 1;
  }

  #written(name: string, record: KeyRecord): void {
    const before = this.#stored.get(name)?.record;
    const { lease, fencingToken } = record;
    const isGrant = lease !== undefined && fencingToken !== before?.fencingToken;
    const ended = lease?.id === before?.lease?.id ? undefined : this.#running(before);
    if (ended !== undefined && this.turns.get(ended.owner)?.isOver !== true) {
      this.#cluster.violate("W01 exclusion", `${name} is taken from ${ended.owner}`);
    }
    const isNew = lease !== undefined && lease.id !== before?.lease?.id;
    if (fencingToken < (before?.fencingToken ?? 0) + (isNew ? 1 : 0)) {
      this.#cluster.violate("W01 exclusion", `${name} repeats token ${fencingToken}`);
    }
    const turn = isGrant ? this.turns.get(lease.owner) : undefined;
    if (turn !== undefined && this.#options.isTimely) this.#checkOrder(name, turn);
    this.#stored.set(name, { record, atMs: this.#scheduler.now });
    if (turn === undefined) return;
    if (this.#options.names.length > 1) this.count("slots");
    if (turn.node !== (this.#lastNode ?? turn.node)) this.count("turns after another node's");
    this.#lastNode = turn.node;
    if (ended === undefined) return;
    turn.isHanded = true;
    this.count("hand-overs");
    if (lease?.explicit === true) this.count("hand-overs to a transaction");
    this.#countAbort(turn);
    this.#options.onHandOver(turn);
  }

  /** A caller may pass older waiters only if it leaves a free slot for each of them. */
  #checkOrder(granted: string, turn: Turn): void {
    const { now } = this.#scheduler;
    // A node counts that time for its whole queue, so from before this caller's arrival.
    const hasWaited = (turn.earliestMs ?? now) + togetherMs < now;
    // Only a waiter for a slot, with its reservation, stays listed for so long without its turn.
    if (this.#options.hasSlots && hasWaited && now - this.#freeSinceMs(granted) >= yieldMsMax) {
      this.#unorderedUntilMs = now + entryValidMs;
    }
    if (now < this.#unorderedUntilMs || now >= turn.lateMs || this.#wasStopped(turn)) return;
    const passed = this.#waiting().filter((other) => {
      const { waiting, latestMs = waiting.sinceMs } = other;
      const isOlder = latestMs + togetherMs < (turn.earliestMs ?? 0);
      const isListed = waiting.sinceMs + togetherMs < now && now < other.lateMs;
      return isOlder && isListed && !other.isOver && !this.#wasStopped(other);
    });
    const left = this.#options.names.filter(
      (name) => name !== granted && !this.#running(this.#stored.get(name)?.record),
    );
    if (passed.length <= left.length) return;
    const owners = passed.map(({ owner }) => owner).join(", ");
    this.#cluster.violate("W02 order", `${turn.owner} gets ${granted} before ${owners}`);
  }

  #countAbort({ isAborted, afterAbort, hasKey }: Turn): void {
    if (!isAborted) return;
    if (!hasKey) this.count("aborts in a hand-over");
    if (afterAbort === "abandon") this.count("aborts in a hand-over with abandon");
    if (afterAbort === "repeat") this.count("aborts in a hand-over with a repeat");
  }

  /** In the future while the key is held. */
  #freeSinceMs(name: string): number {
    const { record, atMs = 0 } = this.#stored.get(name) ?? {};
    return Math.max(atMs, (record?.lease?.expiresAtMs ?? 0) - epochMs);
  }

  #running(record: KeyRecord | undefined): Lease | undefined {
    const lease = record?.lease;
    return (lease?.expiresAtMs ?? 0) > epochMs + this.#scheduler.now ? lease : undefined;
  }

  /** The turns that wait at a running node. */
  #waiting(): (Turn & { readonly waiting: NonNullable<Turn["waiting"]> })[] {
    return [...this.turns.values()].flatMap((turn) => {
      const { waiting, node } = turn;
      const isRunning = waiting && node.process.isAlive(waiting.life) && !node.process.frozen;
      return isRunning ? { ...turn, waiting } : [];
    });
  }

  #wasStopped({ node, earliestMs = 0 }: Turn): boolean {
    return (
      node.process.frozen || (this.#stoppedMs.get(node) ?? -Infinity) > earliestMs - togetherMs
    );
  }
}
