/**
 * One transaction that a database decides, and what its databases and stores do with a request.
 *
 * Recovering programs have no state of their own. What any of them has once learned stays in the
 * participant (`wasListed`, `mayReport…`, `mayDelete`), and can be acted on at any later time, and
 * any number of times. That covers every number of programs, and every freeze, kill and late or
 * doubled request.
 */
import type { Outcome } from "../../../src/api/islands.ts";
import type { Kind, Rule } from "./rules.ts";

export interface Participant {
  readonly kind: Kind;
  /** A store is `absent` once it has forgotten the outcome; a further database at once. */
  phase: "open" | "prepared" | Outcome | "absent";
  /** What first became of its keys, messages or rows. */
  applied: Outcome | "";
  /** A crash of the further database would undo its last change of phase. */
  isVolatile: boolean;
  isExpired: boolean;
  /** Somebody else has had a lease on a key that the transaction holds and has not changed. */
  isKeyLost: boolean;
  /** Its committed row in the deciding database. */
  row: Outcome | "";
  isConfirmed: boolean;
  /** What the program has read in this row after a failed COMMIT. */
  lookedUp: Outcome | "";
  wasListed: boolean;
  mayReportCommit: boolean;
  mayReportRollback: boolean;
  mayDelete: boolean;
}

export interface State {
  program: "working" | "preparing" | "committing" | "unsure" | "aborted";
  callerHeard: Outcome | "";
  /** `visible` is a commit that others see and that a crash would undo. */
  decider: "open" | "visible" | Outcome;
  wasPrepareSent: boolean;
  readonly participants: readonly Participant[];
}

export type Holds = (rule: Rule) => boolean;

export function initialState(kinds: readonly Kind[]): State {
  const participants = kinds.map(
    (kind): Participant => ({
      kind,
      phase: kind === "sql" ? "absent" : "open",
      applied: "",
      isVolatile: false,
      isExpired: false,
      isKeyLost: false,
      row: "",
      isConfirmed: kind === "sql",
      lookedUp: "",
      wasListed: false,
      mayReportCommit: false,
      mayReportRollback: false,
      mayDelete: false,
    }),
  );
  return {
    program: "working",
    callerHeard: "",
    decider: "open",
    wasPrepareSent: false,
    participants,
  };
}

export function copyOf(state: State): State {
  return { ...state, participants: state.participants.map((one) => ({ ...one })) };
}

export function isOutcome(text: string): text is Outcome {
  return text === "commit" || text === "rollback";
}

export function isRowFirst({ kind }: Participant, holds: Holds): boolean {
  return holds(kind === "further" ? "furtherRowBeforePrepare" : "rowBeforePrepare");
}

/** Returns "" while the look-up waits for the open transaction that has written the row. */
export function lookUp(state: State, one: Participant, holds: Holds): Outcome | "" {
  if (!holds("lookUpWaits")) return one.row || "rollback";
  const isWritten = isRowFirst(one, holds) ? state.wasPrepareSent : wasCommitSent(state);
  if (state.decider === "open" && isWritten) return "";
  one.row ||= "rollback";
  return one.row;
}

export function wasCommitSent({ program }: State): boolean {
  return program === "committing" || program === "unsure";
}

export function finish(one: Participant, outcome: Outcome): void {
  one.phase = one.kind === "store" ? outcome : "absent";
  one.applied ||= outcome;
  one.isExpired = false;
  one.isVolatile = false;
}

/** Returns true if the participant confirms. */
export function prepare(one: Participant, holds: Holds): boolean {
  const isIntact = one.phase === "open" && !(one.isKeyLost && holds("leasesChecked"));
  const isRevived = one.kind === "store" && !holds("finishedStaysFinished");
  if (isIntact || (isRevived && one.phase === "absent")) {
    one.phase = "prepared";
    one.isVolatile = one.kind === "further" && !holds("durablePrepare");
  }
  return one.phase === "prepared";
}

/** Returns true if the response allows the sender to delete the row. */
export function report(one: Participant, outcome: Outcome, holds: Holds): boolean {
  if (one.kind === "further") {
    // An open transaction is absent too, since its prepare may still be on the way.
    if (one.phase !== "prepared") return holds("absentIsSuccess");
    finish(one, outcome);
    one.isVolatile = !holds("durableReport");
    return true;
  }
  if (one.phase === "prepared") {
    finish(one, one.isExpired && !holds("lateCommitStands") ? "rollback" : outcome);
  } else if (one.phase === "open" && outcome === "rollback") finish(one, outcome);
  else if (one.phase === "absent" && !holds("finishedStaysFinished")) finish(one, outcome);
  return isOutcome(one.phase);
}

/** A store's commit frees keys and shows messages, so it waits for the further databases. */
export function mustWait(state: State, one: Participant, holds: Holds): boolean {
  if (one.kind !== "store" || !holds("furtherBeforeStores")) return false;
  return state.participants.some(({ kind, mayDelete }) => kind === "further" && !mayDelete);
}
