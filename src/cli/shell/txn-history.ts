/** What the commands of a script have done in one transaction, as a sum of their events. Pure. */
import type { Outcome } from "../../api/islands.ts";
import type { ShellLease } from "./shell-state.ts";

/** The programs above a command, nearest first; see `ancestors.ts`. */
export type Ancestors = readonly string[];

/** A changed key, or a message that was sent or taken. */
export interface StagedChange {
  /** For people. */
  readonly name: string;
  readonly leaseId?: string | undefined;
  readonly location: string;
  /** Absent for a new state, and for a message. */
  readonly action?: "remove" | "attach" | "detach" | "metadata" | undefined;
  /** The temporary file of a message that was taken. It is deleted at the outcome. */
  readonly payloadFile?: string | undefined;
  /** Its call has an unknown outcome. */
  readonly isUnconfirmed?: true;
  readonly by: Ancestors;
  /** In a summary, the number of equal changes that this one stands for. */
  readonly count?: number;
}

interface Start {
  readonly command: "begin" | "acquire";
  /** The program that called that command. */
  readonly script: string | undefined;
}

/** What a loop repeats for each of its locks. */
export type LeaseEvent =
  | {
      readonly kind: "acquired";
      readonly leaseId: string;
      readonly by: Ancestors;
      /** Set with `--txn-id`, where no variable may say where the lease is. */
      readonly location?: string | undefined;
      readonly expiresAtUnix: number;
    }
  | { readonly kind: "released"; readonly leaseId: string }
  /** A lease that no longer fits into the shell's variable. */
  | { readonly kind: "overflow"; readonly lease: ShellLease };

export type TxnEvent =
  | LeaseEvent
  | ({ readonly kind: "started" } & Start)
  | ({ readonly kind: "staged" } & StagedChange)
  /** The script has asked for a commit or rollback, which may have failed. */
  | { readonly kind: "asked"; readonly outcome: Outcome; readonly isById?: boolean }
  /** With a location, the outcome says nothing of what other stores have under the same id. */
  | {
      readonly kind: "decided";
      readonly outcome: Outcome;
      readonly location?: string | undefined;
      /** The programs for which a command has made or met a rollback. Absent if unknown. */
      readonly by?: Ancestors | undefined;
    }
  /** Ends a summary. */
  | { readonly kind: "omitted"; readonly kinds: readonly LeaseEvent["kind"][] };

export function isLeaseEvent(event: TxnEvent): event is LeaseEvent {
  return event.kind === "acquired" || event.kind === "released" || event.kind === "overflow";
}

export interface TxnHistory {
  start?: Start;
  /** By lease id. */
  readonly acquiredBy: Map<string, Ancestors>;
  /** By lease id, the locations of the unreleased leases that have joined by `--txn-id`. */
  readonly heldAt: Map<string, string>;
  /** By lease id, when each unreleased lease ends unless it is renewed, in Unix seconds. */
  readonly grantedUntil: Map<string, number>;
  readonly released: Set<string>;
  /** What became of the changes under each lease. */
  readonly outcomes: Map<string, Outcome>;
  /** The locations of the rollbacks that the script has asked for; undefined stands for all. */
  readonly ownRollbacks: (string | undefined)[];
  /** The changes without a known outcome. */
  staged: StagedChange[];
  wasAsked: boolean;
  /** Undefined again after a further change, which reuses the id of a committed transaction. */
  outcome?: Outcome | undefined;
  /** The programs that know of a rollback; undefined stands for any. */
  readonly rolledBackFor: Set<string | undefined>;
  /** What the script has asked for since its last change; a rollback if it has asked for both. */
  asked?: Outcome | undefined;
  /** What its last `txn commit` or `txn rollback` has asked for since then. */
  askedById?: Outcome | undefined;
  /** By lease id, oldest first. */
  readonly overflow: Map<string, ShellLease>;
  /** The kinds of events of which a summary has left some out. */
  readonly omitted: Set<LeaseEvent["kind"]>;
}

export function historyOf(events: readonly TxnEvent[]): TxnHistory {
  const history: TxnHistory = {
    acquiredBy: new Map(),
    heldAt: new Map(),
    grantedUntil: new Map(),
    released: new Set(),
    outcomes: new Map(),
    ownRollbacks: [],
    rolledBackFor: new Set(),
    staged: [],
    wasAsked: false,
    overflow: new Map(),
    omitted: new Set(),
  };
  for (const event of events) addEvent(history, event);
  return history;
}

/** How many changes under a lease the store has confirmed, and must still have at the commit. */
export function confirmedChanges({ staged }: Readonly<TxnHistory>, leaseId: string): number {
  return staged
    .filter((change) => change.leaseId === leaseId && !change.isUnconfirmed)
    .reduce((sum, { count = 1 }) => sum + count, 0);
}

/** The names of the keys whose removal surely drops an attachment that is among these changes. */
export function keysDroppingAttachments(changes: readonly StagedChange[]): string[] {
  const removed = new Map<string | undefined, string>();
  const attached = new Set<string | undefined>();
  for (const { action, leaseId, name, isUnconfirmed } of changes) {
    if (action === undefined) removed.delete(leaseId);
    if (action === "detach") attached.delete(leaseId);
    if (action === "remove" && !isUnconfirmed) removed.set(leaseId, name);
    if (action === "attach" && !isUnconfirmed) attached.add(leaseId);
  }
  return [...attached].flatMap((leaseId) => removed.get(leaseId) ?? []);
}

/** Ignores the events of later releases. */
function addEvent(history: TxnHistory, event: TxnEvent): void {
  if (event.kind === "started") history.start = event;
  else if (event.kind === "acquired") {
    history.acquiredBy.set(event.leaseId, event.by);
    if (event.location !== undefined) history.heldAt.set(event.leaseId, event.location);
    history.grantedUntil.set(event.leaseId, event.expiresAtUnix);
  } else if (event.kind === "overflow") {
    // A search of the whole file repeats some leases, and has their true order.
    history.overflow.delete(event.lease.leaseId);
    history.overflow.set(event.lease.leaseId, event.lease);
  } else if (event.kind === "omitted") {
    for (const kind of event.kinds) history.omitted.add(kind);
  } else if (event.kind === "asked") {
    history.wasAsked = true;
    if (event.isById) history.askedById = event.outcome;
    if (history.asked !== "rollback") history.asked = event.outcome;
  } else if (event.kind === "staged") {
    history.staged.push(event);
    history.outcome = undefined;
    history.asked = undefined;
    history.askedById = undefined;
  } else if (event.kind === "released") {
    history.released.add(event.leaseId);
    history.heldAt.delete(event.leaseId);
    history.grantedUntil.delete(event.leaseId);
    history.staged = history.staged.filter(({ leaseId }) => leaseId !== event.leaseId);
  } else if (event.kind === "decided") {
    const isCovered = ({ location }: StagedChange) => (event.location ?? location) === location;
    for (const { leaseId } of history.staged.filter(isCovered)) {
      if (leaseId !== undefined) history.outcomes.set(leaseId, event.outcome);
    }
    history.staged = history.staged.filter((change) => !isCovered(change));
    history.outcome = event.outcome;
    const programs = event.outcome === "rollback" ? (event.by ?? [undefined]) : [];
    for (const program of programs) history.rolledBackFor.add(program);
    if (history.asked === "rollback") history.ownRollbacks.push(event.location);
  }
}
