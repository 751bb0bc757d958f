/** Every step that the program, a recovering program, a database or a store can take next. */
import type { Outcome } from "../../../src/api/islands.ts";
import {
  finish,
  type Holds,
  isOutcome,
  isRowFirst,
  lookUp,
  mustWait,
  type Participant,
  prepare,
  report,
  type State,
  wasCommitSent,
} from "./state.ts";

/** Offers a step. Its change is made to a copy of the state. */
export type Offer = (text: string, change: (next: State) => void) => void;
type OfferAt = (text: string, change: (one: Participant, next: State) => void) => void;

export function offerSteps(state: State, holds: Holds, offer: Offer): void {
  programSteps(state, holds, offer);
  deciderSteps(state, holds, offer);
  for (const [index, one] of state.participants.entries()) {
    const offerAt: OfferAt = (text, change) =>
      offer(`${one.kind} ${index + 1}: ${text}`, (next) =>
        change(next.participants[index] as Participant, next),
      );
    if (state.program === "unsure" && !state.callerHeard) unsureSteps(one, holds, offerAt);
    if (one.kind === "sql") {
      const mayDelete = state.callerHeard !== "" || !holds("sqlOnlyRowKept");
      if (one.row && mayDelete) offerAt("its row is deleted", (it) => (it.row = ""));
      continue;
    }
    prepareSteps(state, one, holds, offerAt);
    (one.kind === "store" ? storeSteps : furtherSteps)(one, holds, offerAt);
    recoverySteps(state, one, holds, offerAt);
  }
}

function learn(one: Participant, outcome: Outcome | ""): void {
  if (outcome === "commit") one.mayReportCommit = true;
  if (outcome === "rollback") one.mayReportRollback = true;
}

function conclude(state: State, outcome: Outcome): void {
  state.callerHeard = outcome;
  for (const one of state.participants) learn(one, outcome);
}

function abort(state: State): void {
  state.program = "aborted";
  conclude(state, "rollback");
}

function programSteps(state: State, holds: Holds, offer: Offer): void {
  const { program, participants, decider } = state;
  const canWriteRows = decider === "open" && participants.every(({ row }) => !row);
  if (program === "working" || program === "preparing") offer("the program aborts", abort);
  if (program === "working" && canWriteRows) {
    offer("the program sends the prepares", (next) => {
      next.program = "preparing";
      next.wasPrepareSent = true;
    });
  }
  const isReady = ({ kind, isConfirmed }: Participant): boolean =>
    isConfirmed || !holds(kind === "store" ? "allStoresConfirm" : "allFurtherConfirm");
  const hasRows = canWriteRows || participants.every((one) => isRowFirst(one, holds));
  if (program === "preparing" && participants.every(isReady) && hasRows) {
    offer("the program sends COMMIT", (next) => (next.program = "committing"));
  }
  if (program !== "committing" || state.callerHeard) return;
  if (decider === "commit" || decider === "visible") {
    offer("COMMIT succeeds", (next) => conclude(next, "commit"));
  }
  offer("COMMIT fails", (next) => {
    next.program = "unsure";
    if (!holds("lookUpAfterError")) conclude(next, "rollback");
  });
}

function deciderSteps(state: State, holds: Holds, offer: Offer): void {
  if (state.decider === "open") {
    offer("the decider rolls back", (next) => (next.decider = "rollback"));
  }
  if (state.decider === "open" && wasCommitSent(state)) {
    offer("the decider commits", (next) => {
      next.decider = holds("synchronousCommit") ? "commit" : "visible";
      for (const one of next.participants) {
        if (one.kind !== "sql" || holds("sqlOnlyRow")) one.row = "commit";
      }
    });
  }
  if (state.decider === "visible") {
    offer("the decider syncs", (next) => (next.decider = "commit"));
    offer("the decider crashes", (next) => {
      next.decider = "rollback";
      for (const one of next.participants) one.row = "";
    });
  }
}

/** How the program finds out what to say to its caller after a failed COMMIT. */
function unsureSteps(one: Participant, holds: Holds, offer: OfferAt): void {
  const isStore = one.kind === "store";
  if (!one.lookedUp) {
    offer("the program looks its row up", (it, next) => {
      it.lookedUp = lookUp(next, it, holds);
      for (const other of next.participants) {
        const ownRow = other.kind === "store" ? "ownRow" : "furtherOwnRow";
        if (other === it || !holds(ownRow)) learn(other, it.lookedUp);
      }
      const isProof = !holds(isStore ? "storeConfirmsRollback" : "furtherConfirmsRollback");
      if (it.lookedUp === "commit") conclude(next, "commit");
      else if (isProof || it.kind === "sql") next.callerHeard = it.lookedUp;
    });
  } else if (isStore) {
    offer("it responds to the program's rollback", (it, next) => {
      report(it, "rollback", holds);
      if (isOutcome(it.phase)) conclude(next, it.phase);
    });
  } else {
    const isListStale = !holds("listAfterLookUp") || !holds("listOnPrimary");
    if (one.phase === "prepared" || (isListStale && one.wasListed)) {
      offer("the program finds it listed as prepared", (_, next) => conclude(next, "rollback"));
    }
  }
}

function prepareSteps(state: State, one: Participant, holds: Holds, offer: OfferAt): void {
  if (state.wasPrepareSent) offer("a prepare arrives", (it) => prepare(it, holds));
  if (state.program !== "preparing" || one.isConfirmed) return;
  offer("it responds to the prepare", (it) => (it.isConfirmed = prepare(it, holds)));
}

function storeSteps({ phase, isExpired }: Participant, holds: Holds, offer: OfferAt): void {
  if (isOutcome(phase)) offer("it forgets the outcome", (it) => (it.phase = "absent"));
  if (phase !== "open" && phase !== "prepared") return;
  if (!isExpired) offer("its leases expire", (it) => (it.isExpired = true));
  if (phase === "open" || !holds("onlyDeciderEnds")) {
    offer("it rolls back by itself", (it) => finish(it, "rollback"));
  }
  if (isExpired && (phase === "open" || !holds("unchangedKeysHeld"))) {
    offer("somebody else acquires an unchanged key", (it, next) => {
      it.isKeyLost = next.decider !== "commit";
    });
  }
}

function furtherSteps({ phase, isVolatile }: Participant, _: Holds, offer: OfferAt): void {
  if (phase === "open") offer("its connection ends", (it) => finish(it, "rollback"));
  if (!isVolatile) return;
  offer("it crashes", (it) => {
    if (phase === "prepared") finish(it, "rollback");
    else Object.assign(it, { phase: "prepared", applied: "", isVolatile: false });
  });
}

/** The program's own reports and deletions are among these steps. */
function recoverySteps(state: State, one: Participant, holds: Holds, offer: OfferAt): void {
  const isFurther = one.kind === "further";
  if (one.phase === "prepared") offer("recovery lists it", (it) => (it.wasListed = true));
  if (one.wasListed) {
    offer("recovery looks its row up", (it, next) => learn(it, lookUp(next, it, holds)));
    if (!holds("sameDecider") || (isFurther && !holds("listedByDecider"))) {
      offer("recovery looks it up in another database", (it) => learn(it, "rollback"));
    }
  }
  if (one.row) offer("recovery reads its left-over row", (it) => learn(it, it.row));
  const reportOf = (outcome: Outcome): void =>
    offer(`${outcome} is reported`, (it) => {
      if (report(it, outcome, holds)) it.mayDelete = true;
    });
  if (one.mayReportCommit && !mustWait(state, one, holds)) reportOf("commit");
  if (one.mayReportRollback) reportOf("rollback");
  const isMisdirected = !holds("sameFurther") || !holds("rowNamesDatabase");
  if (isFurther && one.row && isMisdirected) {
    offer("another database says that it is absent", (it) => (it.mayDelete = true));
  }
  const isDeletedEarly = !holds(isFurther ? "furtherDeleteAfterReport" : "deleteAfterReport");
  if (one.row && (one.mayDelete || isDeletedEarly)) {
    offer("its row is deleted", (it) => (it.row = ""));
  }
}
