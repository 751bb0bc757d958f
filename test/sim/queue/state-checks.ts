/**
 * Checks message states: a nack keeps changes for the next delivery, an expired lease drops them,
 * only the newest lease can write, and no delivery sees another message's state. The possible
 * values are tracked as a set, which has one member when nothing fails.
 */
import { epochMs } from "../sim-clock.ts";
import type { SeenState } from "./calls.ts";
import type { Evidence, Report } from "./checks.ts";
import { add, type Handed, textOf } from "./history.ts";
import type { QueueOperation } from "./queue-network.ts";

type Value = string | undefined;

interface Work {
  readonly reads: readonly QueueOperation[];
  readonly writes: readonly QueueOperation[];
}

export class StateChecks {
  readonly #evidence: Evidence;
  readonly #report: Report;
  /** By state lease. */
  readonly #reads = new Map<string, QueueOperation[]>();
  readonly #writes = new Map<string, QueueOperation[]>();

  constructor(evidence: Evidence, report: Report) {
    this.#evidence = evidence;
    this.#report = report;
    for (const operation of evidence.history.operations) {
      const leaseId = textOf(operation, "stateLeaseId") ?? "";
      if (operation.verb === "readState") add(this.#reads, leaseId, operation);
      if (operation.verb === "writeState") add(this.#writes, leaseId, operation);
    }
  }

  run(): void {
    for (const [messageId, handed] of this.#evidence.history.handed) {
      const stateful = handed.filter(({ state }) => state !== undefined);
      stateful.sort((one, other) => tokenOf(one) - tokenOf(other));
      this.#tokens(messageId, stateful);
      this.#follow(messageId, stateful);
    }
  }

  #tokens(messageId: string, stateful: readonly Handed[]): void {
    const leases = new Map<number, string>();
    for (const delivery of stateful) {
      const token = tokenOf(delivery);
      const leaseId = delivery.state?.leaseId ?? "";
      const known = leases.get(token);
      if (known !== undefined && known !== leaseId) {
        this.#report("P02 tokens", messageId, `token ${token} of its state was handed out twice`);
      }
      leases.set(token, leaseId);
      for (const write of this.#writes.get(leaseId) ?? []) {
        const newer = stateful.find(
          (one) => tokenOf(one) > token && one.operation.returnedAt < write.invokedAt,
        );
        if (newer === undefined || write.outcome?.kind !== "ok") continue;
        const text = `state written (op ${write.id}) with token ${token} after ${tokenOf(newer)}`;
        this.#report("P01 fence", messageId, text);
      }
    }
  }

  /** Tracks the state's possible values from delivery to delivery. */
  #follow(messageId: string, stateful: readonly Handed[]): void {
    let published: ReadonlySet<Value> = new Set([undefined]);
    let payload = stateful[0]?.payload;
    for (const delivery of stateful) {
      // An enqueue with its unique key has replaced the message, which drops its state.
      if (delivery.payload !== payload) published = new Set([undefined]);
      payload = delivery.payload;
      const leaseId = delivery.state?.leaseId ?? "";
      const work: Work = {
        reads: this.#reads.get(leaseId) ?? [],
        writes: this.#writes.get(leaseId) ?? [],
      };
      for (const read of work.reads) {
        if (read.outcome?.kind !== "ok") continue;
        const { value } = read.outcome.response as SeenState;
        const possible = union(valuesAt(work, read), isBare(work, read) ? published : []);
        if (possible.has(value)) continue;
        const text = `read (op ${read.id}) ${value}, not one of ${[...possible].join(", ")}`;
        this.#report("P05 state", messageId, text);
      }
      published = this.#afterwards(delivery, work, published);
    }
  }

  /** Only a nack keeps staged changes, and under faults even a nack may not. */
  #afterwards(delivery: Handed, work: Work, published: ReadonlySet<Value>): ReadonlySet<Value> {
    const settles = this.#evidence.history.settles.get(delivery.messageId) ?? [];
    const nacks = settles.filter(
      ({ verb, about }) => verb === "nack" && about.leaseId === delivery.leaseId,
    );
    if (nacks.length === 0 || work.writes.length === 0) return published;
    const staged = valuesAt(work, undefined);
    const { isFaultFree, clockFaults } = this.#evidence;
    const endMs = delivery.leaseExpiresAtUnix * 1000 - epochMs;
    const isCertain = nacks.some(
      ({ outcome, returnedMs }) => outcome?.kind === "ok" && returnedMs < endMs,
    );
    const isExtended = settles.some(
      ({ verb, about }) => verb === "extend" && about.leaseId === delivery.leaseId,
    );
    const isWritten = !isBare(work, undefined);
    if (isFaultFree && !clockFaults && isCertain && !isExtended && isWritten) return staged;
    return union(staged, published);
  }
}

function tokenOf({ state }: Handed): number {
  return state?.fencingToken ?? 0;
}

/** True if no write certainly completed before `by` (undefined: the end of the run). */
function isBare({ writes }: Work, by: QueueOperation | undefined): boolean {
  return !writes.some((write) => isDone(write, by));
}

function isDone({ outcome, returnedAt }: QueueOperation, by: QueueOperation | undefined): boolean {
  return outcome?.kind === "ok" && returnedAt < (by?.invokedAt ?? Number.POSITIVE_INFINITY);
}

/** Values that may be staged at `by`: the last completed write, and any that may have followed. */
function valuesAt({ writes }: Work, by: QueueOperation | undefined): ReadonlySet<Value> {
  const done = writes.filter((write) => isDone(write, by));
  const lastBegan = Math.max(-1, ...done.map(({ invokedAt }) => invokedAt));
  const possible = writes.filter(({ invokedAt, returnedAt, outcome }) => {
    const isBefore = by === undefined || invokedAt < by.returnedAt;
    const isRefused = outcome?.kind === "failed" && !outcome.unknown;
    return isBefore && !isRefused && returnedAt > lastBegan;
  });
  return new Set(possible.map((write) => textOf(write, "value")));
}

function union(one: Iterable<Value>, other: Iterable<Value>): ReadonlySet<Value> {
  return new Set([...one, ...other]);
}
