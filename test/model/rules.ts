/** The rules of the protocol. The search can take each away alone, and must then find a failure. */
import type { SceneName } from "./scenes.ts";

interface RuleEntry {
  readonly says: string;
  /** Where its absence shows soonest. */
  readonly scene: SceneName;
}

const rule = (scene: SceneName, says: string): RuleEntry => ({ scene, says });

export const rules = {
  majority: rule("contest", "decided is what a majority has accepted"),
  firstBallot: rule("contest", "ballot 0 says commit and nothing else"),
  ownBallot: rule("contest", "every other attempt has a ballot that nobody has used"),
  takeUp: rule("contest", "an attempt proposes what its promises name"),
  keepPromise: rule("contest", "a voter refuses what is below its promise"),
  onePlan: rule("contest", "a voter checks and writes in one plan"),
  ask: rule("contest", "an island that holds a part never decides by itself"),
  storeId: rule("damage", "an emptied store has lost its vote"),
  place: rule("damage", "a copied or restored store has lost its vote"),
  oldCopy: rule("backup", "a copy of a lone island is alone only if its server knows no others"),
  nextBallot: rule("change", "the next voters are never decided in ballot 0"),
  oneConfig: rule("change", "a store votes in one configuration only"),
  closeBook: rule("change", "a store that is read learns of the next voters, and stops voting"),
  takeBooks: rule("change", "a voter begins with the votes of a majority of the earlier ones"),
  takePromises: rule("oneChange", "it takes over their promises too"),
  takeMarks: rule("handedMarks", "and their marks"),
  begunSource: rule("change", "one source is enough only if it has begun in the new epoch"),
  idleSource: rule("shrinking", "an earlier voter counts also if it never began to vote"),
  difference: rule("change", "what has changed since the early copy is copied again"),
  sameTargets: rule("twoChanges", "the difference is enough only for those who got the early copy"),
  barrier: rule("oneChange", "a change of the standing waits for the votes that saw the old one"),
  founding: rule(
    "rivalFounders",
    "a first configuration counts when all its voters have written it",
  ),
  giveUp: rule("firstStart", "a first configuration that cannot begin is given up"),
  mark: rule("forget", "a store never votes on what it has forgotten"),
  allDone: rule("forget", "nothing is forgotten while an island holds something older"),
  markVote: rule("newcomer", "a majority accepts a mark, in the epoch that names the islands"),
  markRaises: rule("staleMark", "accepting a mark raises the voter's joinsFrom"),
  ownVoters: rule("lone", "a lone island decides for itself, whoever leads"),
  newId: rule("arrival", "it comes over under a new store id"),
  alone: rule("lone", "it comes over only while it has nobody with it"),
  sameEpoch: rule("rivals", "an invitation is void once the island has changed its configuration"),
  named: rule("newcomer", "it comes over only to a configuration that names it"),
  outcomes: rule("lone", "the others first decide again what it has decided"),
  readAgain: rule("lone", "it stays if it has decided more since it was read"),
  pause: rule("lone", "it decides nothing between that check and coming over"),
  marks: rule("newcomer", "the marks pass nothing that it holds, and are not behind its own"),
  unName: rule("lone", "an island that has joined others is no longer named"),
  allSurvivors: rule("survivors", "a recovery reads every store that is left"),
  voidLost: rule("recovery", "a store that a recovery went without voids its votes"),
  latePage: rule("survivors", "votes handed over before a recovery are refused after it"),
} as const;

export type Rule = keyof typeof rules;

export function isRule(name: string): name is Rule {
  return Object.hasOwn(rules, name);
}
