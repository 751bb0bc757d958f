/**
 * Visits every state of a scenario, breadth first, so that a failure comes with a shortest trace.
 */
import { type Rule, type ScenarioName, scenarios } from "./rules.ts";
import { copyOf, type Holds, initialState, lookUp, report, type State } from "./state.ts";
import { offerSteps } from "./steps.ts";

export interface Findings {
  readonly states: number;
  /** What the caller can hear after a failed COMMIT, which shows that the model gets that far. */
  readonly heardAfterError: readonly string[];
  readonly failure?: { readonly verdict: string; readonly trace: readonly string[] };
}

interface Path {
  readonly step: string;
  readonly before: Path | undefined;
}

export function search(scenario: ScenarioName, without?: Rule): Findings {
  const holds: Holds = (rule) => rule !== without;
  const first = initialState(scenarios[scenario]);
  const seen = new Set([keyOf(first)]);
  const heard = new Set<string>();
  let level: { state: State; path?: Path }[] = [{ state: first }];
  while (level.length > 0) {
    const nextLevel: typeof level = [];
    for (const { state, path } of level) {
      const verdict = inconsistency(state) ?? leftOver(copyOf(state), holds);
      if (verdict !== undefined) {
        return { states: seen.size, heardAfterError: [], failure: { verdict, trace: steps(path) } };
      }
      if (state.program === "unsure" && state.callerHeard) heard.add(state.callerHeard);
      offerSteps(state, holds, (step, change) => {
        const next = copyOf(state);
        change(next);
        const key = keyOf(next);
        if (seen.has(key)) return;
        seen.add(key);
        nextLevel.push({ state: next, path: { step, before: path } });
      });
    }
    level = nextLevel;
  }
  return { states: seen.size, heardAfterError: [...heard].sort() };
}

function steps(path: Path | undefined): string[] {
  return path === undefined ? [] : [...steps(path.before), path.step];
}

/** Participants of one kind are interchangeable, so their order is left out. */
function keyOf({ participants, ...rest }: State): string {
  const each = participants.map((one) => Object.values(one).join());
  return `${Object.values(rest).join()}|${each.sort().join("|")}`;
}

function inconsistency({ decider, callerHeard, participants }: State): string | undefined {
  const isCommitted = decider === "commit" || decider === "visible";
  const wrong = isCommitted ? "rollback" : "commit";
  const fact = `the decider has ${isCommitted ? "" : "not "}committed`;
  if (callerHeard === wrong) return `the caller heard ${wrong}, but ${fact}`;
  const dissenter = participants.find(({ applied }) => applied === wrong);
  if (dissenter) return `a ${dissenter.kind} participant applied ${wrong}, but ${fact}`;
  if (isCommitted && participants.some(({ isKeyLost }) => isKeyLost)) {
    return "SQL committed after somebody else had acquired its key";
  }
  const isFreed = participants.some((one) => one.kind === "store" && one.applied === "commit");
  if (isFreed && participants.some((one) => one.kind === "further" && one.phase === "prepared")) {
    return "keys are free and messages visible before a further database shows its rows";
  }
  return undefined;
}

/** Freezes the program for good, and runs one pass of a new recovering program without faults. */
function leftOver(state: State, holds: Holds): string | undefined {
  if (state.decider === "open" && holds("idleTimeout")) state.decider = "rollback";
  for (const one of state.participants) {
    const isFurther = one.kind === "further";
    const isListed = one.phase === "prepared" && (!isFurther || holds("recoveryLists"));
    const leftOverRow = holds("leftOverRows") ? one.row : "";
    const outcome = isListed ? lookUp(state, one, holds) : leftOverRow;
    if (outcome && report(one, outcome, holds)) one.row = "";
    if (one.phase === "prepared") return `a ${one.kind} participant stays prepared for ever`;
    if (isFurther && one.row) return "the row of a further database stays for ever";
  }
  return inconsistency(state);
}
