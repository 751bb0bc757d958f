/**
 * The law: if every call has succeeded and the holder has committed, all that was confirmed under
 * its id takes effect, once. After a rollback, nothing does.
 */
import { defaultTtlSeconds } from "../node.ts";
import type { Attempt, Part } from "./attempt.ts";
import {
  endings,
  hasHolder,
  isByOther,
  isChosen,
  isCommit,
  joinKinds,
  type Plan,
  type Source,
} from "./plan.ts";

interface Exception {
  /** The parts of which the law then says nothing. It still holds for the others. */
  readonly frees: readonly ("own" | "joined")[];
  readonly applies: (attempt: Attempt) => boolean;
}

/** Where lockd does not follow the law, because correct programs rely on what it does instead. */
export const exceptions: Readonly<Record<string, Exception>> = {
  "a plain release of an unchanged key decides nothing": {
    frees: ["joined"],
    applies: ({ plan }) => plan.ending === "release" && plan.change === "never",
  },
  "an ack commits no joined key or delivery": {
    frees: ["joined"],
    applies: ({ plan: { source, ending, joins } }) =>
      !isChosen(source) && (ending === "ack" || ending === "batch ack") && joins.some(hasHolder),
  },
  "a decision by id leaves the first holder alone": {
    frees: ["own"],
    applies: ({ plan }) => !isChosen(plan.source) && plan.ending.endsWith("by id"),
  },
  "a second holder leaves a first delivery alone": {
    frees: ["own"],
    applies: ({ plan: { source, ending } }) =>
      /^(plain|stateful) delivery/.test(source) && ending.startsWith("second holder"),
  },
  "an ack does not end the lease whose id it has": {
    frees: ["own"],
    applies: (attempt) =>
      isLeaseLeft(attempt) && attempt.plan.joins.find(hasHolder)?.kind === "delivery",
  },
  "a second holder in another process leaves the first lease alone": {
    frees: ["own"],
    applies: (attempt) =>
      isLeaseLeft(attempt) && attempt.plan.joins.find(hasHolder)?.kind !== "delivery",
  },
  "a second holder may commit after a nack": {
    frees: ["joined"],
    applies: ({ plan }) => !isChosen(plan.source) && plan.ending === "nack" && hasFinisher(plan),
  },
  "a second holder may commit after an expiry": {
    frees: ["own", "joined"],
    applies: ({ plan, overdue }) =>
      (plan.ending === "expiry" || overdue.has("first lease")) && hasFinisher(plan),
  },
  "a second holder that lets its lease expire leaves the first holder alone": {
    frees: ["joined"],
    applies: ({ overdue }) => overdue.has("joined lease"),
  },
  "the message of another process has the default TTL unless the holder renews": {
    frees: ["joined"],
    applies: ({ plan, overdue }) =>
      !isChosen(plan.source) && isCommit(plan.ending) && overdue.has("deadline"),
  },
};

function hasFinisher({ othersFinish, joins }: Plan): boolean {
  return othersFinish && joins.some(hasHolder);
}

function isLeaseLeft({ plan, isFirstLeaseKnown }: Attempt): boolean {
  const isBySecond = plan.ending.startsWith("second holder");
  return plan.source === "plain lease" && isBySecond && !isFirstLeaseKnown;
}

/** What the store holds when all transactions have been finished. */
export interface Effects {
  /** How often the part has taken effect. */
  timesOf(part: Part): number;
  hasState(key: string): boolean;
}

export interface Verdict {
  readonly violations: readonly (readonly [property: string, text: string])[];
  /** The exceptions that applied, or else the situations in which the whole law was checked. */
  readonly counted: readonly string[];
}

export function judge(attempt: Attempt, effects: Effects, hasFaults: boolean): Verdict {
  const { plan, parts, stage, failure, overdue, stateKey } = attempt;
  const violations: [string, string][] = [];
  const violate = (property: string, wrong: readonly Part[], text: string): void => {
    if (wrong.length > 0) violations.push([property, `${wrong.map(({ name }) => name)} ${text}`]);
  };
  const applied = Object.entries(exceptions).filter(([, { applies }]) => applies(attempt));
  const freed = stage === "working" ? [] : applied.flatMap(([, { frees }]) => frees);
  const judged = parts.filter(({ isOwn }) => !freed.includes(isOwn ? "own" : "joined"));
  const isDone = (part: Part): boolean => effects.timesOf(part) > 0;
  const isMissing = (part: Part): boolean => !isDone(part);
  const hasExpired = overdue.has("first lease") || overdue.has("joined lease");
  if (stage === "working" || !isCommit(plan.ending)) {
    violate("J02 rollback", judged.filter(isDone), "took effect without a commit");
  } else if (stage === "ended" && !hasExpired) {
    violate("J01 commit", judged.filter(isMissing), "took no effect");
  }
  // This also holds after an unknown outcome, and under the exceptions for what has joined. A
  // delivery that has expired is missed by the commit, which reports that.
  const together = freed.length > 0 ? parts.filter(({ isOwn }) => !isOwn) : parts;
  if (together.some(isDone) && !overdue.has("joined lease")) {
    violate("J03 atomicity", together.filter(isMissing), "took no effect, unlike the rest");
  }
  const doubled = parts.filter((part) => effects.timesOf(part) > 1);
  violate("J04 once", doubled, "took effect twice");
  const jobs = parts.filter((part) => part.isOwn && isMissing(part));
  if (stateKey !== undefined && !effects.hasState(stateKey)) {
    violate("J05 state", jobs, "is not acked, but has lost its state");
  }
  // The restart of one client's process may cut off the call of another client.
  if (!hasFaults && overdue.size === 0 && failure !== undefined && failure !== "transport") {
    violations.push(["J06 refusal", `a call got ${failure} within all time limits`]);
  }
  if (stage !== "ended") return { violations, counted: [] };
  if (applied.length > 0 || hasExpired)
    return { violations, counted: applied.map(([name]) => name) };
  return { violations, counted: situationsOf(attempt) };
}

const works = ["short work", "long work"].flatMap((work) => [
  `${work} with renewals`,
  `${work} without renewals`,
]);

function situationsOf({ plan, hasOtherProcess }: Attempt): readonly string[] {
  const { source, ending, joins, workSeconds, renews } = plan;
  const seen = [`${source} and ${ending}`];
  if (isChosen(source) || !isCommit(ending)) return seen;
  const work = workSeconds > defaultTtlSeconds ? "long work" : "short work";
  if (workSeconds > 0) seen.push(`${work} ${renews ? "with" : "without"} renewals`);
  if (plan.restartsAfterJoins) seen.push("restart after the joins");
  for (const { kind, isElsewhere, followsRestart } of joins) {
    seen.push(`${kind} from ${isElsewhere && hasOtherProcess ? "another" : "the same"} process`);
    if (followsRestart) seen.push("restart before a join");
  }
  return seen;
}

/** An exception always applies to these pairs. */
function isAlwaysExcepted(source: Source, ending: (typeof endings)[Source][number]): boolean {
  if (isChosen(source) || !isByOther(ending)) return false;
  return source !== "plain lease" || ending.endsWith("by id");
}

/** All that `judge` counts. */
export const situations: readonly string[] = [
  ...(Object.keys(endings) as Source[]).flatMap((source) =>
    endings[source].flatMap((ending) =>
      isAlwaysExcepted(source, ending) ? [] : `${source} and ${ending}`,
    ),
  ),
  ...joinKinds.flatMap((kind) => [`${kind} from the same process`, `${kind} from another process`]),
  ...works,
  "restart before a join",
  "restart after the joins",
  ...Object.keys(exceptions),
];
