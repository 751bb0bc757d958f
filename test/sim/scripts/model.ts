/**
 * What the author of a script believes: which leases each shell has, and which changes belong
 * together. The model does not predict the store. It learns from exit codes and from an observer,
 * and knows nothing of how lockd remembers leases.
 */
import type { Output, Variables } from "./machine.ts";
import type { Views } from "./observe.ts";
import type { Verdict } from "./rules.ts";
import type { Address, CommandStep, Island } from "./script.ts";

/** A command that has run. `env` has the shell's variables after it. */
export interface Event<Kind extends CommandStep["kind"] = CommandStep["kind"]> extends Output {
  readonly step: CommandStep & { readonly kind: Kind };
  readonly before: Views;
  readonly after: Views;
  readonly env: Variables;
}

export interface Txn {
  id: string;
  readonly process: Process;
  readonly isBegun: boolean;
  /** Undefined until it has a lease or a message. */
  island: Island | "all" | undefined;
  /** A commit or rollback was asked for, with whatever result. */
  isEnded: boolean;
  /** A child has rolled back a plain lock in it, which must not have ended it. */
  hasChildRollback?: boolean;
  /** It has certainly expired by then. */
  deadlineSeconds: number;
}

export interface Lease {
  readonly id: string;
  readonly key: Address;
  readonly txn: Txn;
  readonly process: Process;
  readonly ttlSeconds: number;
  isReleased: boolean;
}

/** A confirmed update, enqueue or dequeue in a transaction. */
export interface Change {
  readonly kind: "update" | "enqueue" | "dequeue";
  readonly address: Address;
  readonly txn: Txn;
  readonly process: Process;
  readonly mark: number;
  readonly lease?: Lease;
  /** From then on, it may be lost. */
  expirySeconds: number;
  /** Its message has gone to a later dequeue, whose ack says nothing about this change. */
  isRedelivered?: boolean;
  state: "staged" | "committed" | "rolled back";
}

export interface Delivery {
  readonly queue: Address;
  readonly mark: number;
  readonly txn: Txn | undefined;
  readonly expirySeconds: number;
}

/** A shell with its subshells. */
interface Process {
  readonly caller?: Process;
}

/** True for the script itself, and for those that it calls. */
export function isWithin(script: Process, process: Process | undefined): boolean {
  return process !== undefined && (process === script || isWithin(script, process.caller));
}

/** What a shell knows. Its children start with a copy, as they do with its variables. */
export interface Scope {
  readonly process: Process;
  readonly leases: Map<Address, Lease>;
  /** What a command without a key means. */
  current?: Lease | undefined;
  txn?: Txn | undefined;
  delivery?: Delivery | undefined;
}

export function newScope(): Scope {
  return { process: {}, leases: new Map() };
}

export function forkScope(scope: Scope, kind: "child" | "subshell"): Scope {
  const process = kind === "child" ? { caller: scope.process } : scope.process;
  return { ...scope, process, leases: new Map(scope.leases) };
}

export function isHeld(lease: Lease, views: Views): boolean {
  return views.get(lease.key)?.lease?.id === lease.id;
}

export function isApplied({ kind, address, mark }: Change, views: Views): boolean {
  const isPresent = views.get(address)?.marks.includes(mark) === true;
  return kind === "dequeue" ? !isPresent : isPresent;
}

/** The shell's transaction, between its `txn begin` and the request to end it. */
export function begunTxn({ txn }: Scope): Txn | undefined {
  return txn?.isBegun && !txn.isEnded ? txn : undefined;
}

const forbiddenExitCode = 7;

export class Model {
  readonly verdict: Verdict;
  readonly userVariables: Variables;
  readonly leases: Lease[] = [];
  changes: Change[] = [];
  /** The sum of the script's sleeps. */
  nowSeconds = 0;

  constructor(verdict: Verdict, userVariables: Variables) {
    this.verdict = verdict;
    this.userVariables = userVariables;
  }

  stagedIn(txn: Txn | undefined): Change[] {
    return this.changes.filter((change) => change.txn === txn && change.state === "staged");
  }

  heldIn(txn: Txn | undefined, views: Views): Lease[] {
    return this.leases.filter((lease) => lease.txn === txn && isHeld(lease, views));
  }

  changeOf(lease: Lease): Change | undefined {
    return this.changes.find((change) => change.lease === lease);
  }

  /** Nobody has ended it, and none of its changes can have expired. */
  isIntact(txn: Txn): boolean {
    return (
      !txn.isEnded && this.stagedIn(txn).every((change) => change.expirySeconds > this.nowSeconds)
    );
  }

  /** Between this and `isIntact`, only some leases have expired, and both outcomes are right. */
  hasLostChanges(txn: Txn): boolean {
    return !txn.isEnded && this.stagedIn(txn).length > 0 && txn.deadlineSeconds <= this.nowSeconds;
  }

  /** Islands do not all show an outcome at the same instant. */
  isOutcomeSpreading(views: Views): boolean {
    return this.changes.some(({ txn }) => {
      if (txn.island !== "all") return false;
      const staged = this.stagedIn(txn).filter((change) => !change.isRedelivered);
      const running = staged.filter((change) => change.expirySeconds > this.nowSeconds);
      const applied = new Set(staged.map((change) => isApplied(change, views)));
      const held = new Set(running.flatMap(({ lease }) => (lease ? isHeld(lease, views) : [])));
      return applied.size > 1 || held.size > 1;
    });
  }

  keepOpen(txn: Txn, seconds: number): void {
    txn.deadlineSeconds = Math.max(txn.deadlineSeconds, this.nowSeconds + seconds);
  }

  /** The command has asked for this outcome. If it has succeeded, the store must show that. */
  decide(txn: Txn, outcome: "committed" | "rolled back", { step, exitCode, after }: Event): void {
    const staged = this.stagedIn(txn);
    // Over islands, a decision by the id may need a coordinator's rights.
    const isById = step.kind === "commit" || step.kind === "rollback";
    const isForbidden = isById && txn.island === "all" && exitCode === forbiddenExitCode;
    if (staged.length > 0 && this.isIntact(txn)) {
      this.verdict.check("decides", exitCode === 0 || isForbidden);
    }
    // After an expiry, recovery tells the other islands, and its timer does not skip time.
    const isLeftToRecovery = txn.island === "all" && !this.isIntact(txn);
    txn.isEnded = true;
    if (exitCode !== 0) return;
    for (const change of staged) {
      change.state = outcome;
      if (outcome === "committed") this.verdict.check("whole", isApplied(change, after));
      else if (change.lease && !isLeftToRecovery) {
        this.verdict.check("rolledBack", !isHeld(change.lease, after));
      }
    }
  }
}
