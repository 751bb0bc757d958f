/** The rules of the protocol. The search can take each away alone, and must then find a failure. */
import type { ScenarioName } from "./scenarios.ts";

interface RuleEntry {
  readonly says: string;
  /** Where its absence shows soonest. */
  readonly scenario: ScenarioName;
}

const rule = (scenario: ScenarioName, says: string): RuleEntry => ({ scenario, says });

export const rules = {
  majority: rule("contest", "a value is decided only when a majority has accepted it"),
  firstBallot: rule("contest", "ballot 0 says commit and nothing else"),
  ownBallot: rule("contest", "every other attempt has a ballot that nobody has used"),
  takeUp: rule("contest", "an attempt proposes the accepted value among its promises"),
  keepPromise: rule("contest", "a voter refuses what is below its promise"),
  atomicVote: rule("contest", "a voter checks and writes atomically"),
  ask: rule("contest", "an island that holds a part never decides by itself"),
  storeId: rule("damage", "an emptied store has lost its vote"),
  location: rule("damage", "a copied or restored store has lost its vote"),
  oldCopy: rule("backup", "a copy of a lone island is alone only if its server knows no others"),
  nextBallot: rule("change", "the next voters are never decided in ballot 0"),
  oneConfig: rule("change", "a store votes in one configuration only"),
  stopOldVoters: rule("change", "a store that is read learns of the next voters, and stops voting"),
  copyMajority: rule(
    "change",
    "a new voter starts with the votes of a majority of the earlier ones",
  ),
  copyPromises: rule("oneChange", "a new voter copies the promises too"),
  copyWatermarks: rule("handedMarks", "a new voter copies the watermarks too"),
  startedSource: rule("change", "one source is enough only if it has started in the new epoch"),
  idleSource: rule("shrinking", "an earlier voter counts also if it never started to vote"),
  difference: rule("change", "what has changed since the early copy is copied again"),
  sameTargets: rule("twoChanges", "the difference is enough only for those who got the early copy"),
  barrier: rule(
    "oneChange",
    "a change of the acceptor state waits for the votes that saw the old one",
  ),
  bootstrap: rule(
    "rivalFounders",
    "a first configuration counts when all its voters have written it",
  ),
  giveUp: rule("firstStart", "a bootstrap that cannot complete is abandoned"),
  watermark: rule("forget", "a store never votes on what it has forgotten"),
  allDone: rule("forget", "nothing is forgotten while an island holds something older"),
  watermarkVote: rule(
    "newcomer",
    "a majority accepts a watermark, in the epoch that names the islands",
  ),
  watermarkRaises: rule("staleMark", "accepting a watermark raises the voter's joinsFrom"),
  ownVoters: rule("lone", "a lone island decides for itself, whoever leads"),
  newId: rule("arrival", "a lone island joins under a new store id"),
  alone: rule("lone", "an island joins only while it is alone"),
  sameEpoch: rule("rivals", "an invitation is void once the island has changed its configuration"),
  named: rule("newcomer", "an island joins only a configuration that names it"),
  outcomes: rule("lone", "the cluster first decides again what a newcomer has decided"),
  readAgain: rule("lone", "a newcomer does not join if it has decided more since the scan"),
  pause: rule("lone", "a newcomer decides nothing between that check and joining"),
  joinWatermarks: rule("newcomer", "the watermarks lie between a newcomer's own and what it holds"),
  unName: rule("lone", "an island that has joined others is no longer named"),
  allSurvivors: rule("survivors", "a recovery reads every store that is left"),
  voidLost: rule("recovery", "a store that a recovery went without voids its votes"),
  latePage: rule("survivors", "votes copied before a recovery are refused after it"),
} as const;

export type Rule = keyof typeof rules;

export function isRule(name: string): name is Rule {
  return Object.hasOwn(rules, name);
}
