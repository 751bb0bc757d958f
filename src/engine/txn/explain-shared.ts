/** The story of a transaction over islands, put together from what each of them says. Pure. */
import { failure } from "../../api/errors.ts";
import {
  type IslandTrouble,
  islandName,
  islandTroubles,
  majorityOf,
  noMajority,
  type Quorum,
  quorumText,
  voterName,
} from "../../api/island-health.ts";
import type { IslandsStatus, Voter } from "../../api/islands.ts";
import type * as api from "../../api/transactions.ts";
import { compareBallots } from "../island/ballots.ts";
import { forgotten } from "../island/refusals.ts";
import type { Answers, IslandAnswer, VoterAnswer } from "./ask-around.ts";
import { counted, time } from "./explain-txn.ts";
import { isSameParticipant, type Outcome } from "./txn-record.ts";

export interface Inquiry extends Answers {
  readonly txnId: string;
  readonly status: IslandsStatus;
  readonly nowUnix: number;
}

/** @throws txn_not_found if nobody who answers knows of it */
export function explainShared(inquiry: Inquiry): api.TxnExplanation {
  const { txnId, islands, voters, status } = inquiry;
  const parts = islands.flatMap(({ found }) => found ?? []);
  const hasVotes = voters.some(({ found }) => (found?.told ?? found?.accepted) !== undefined);
  if (parts.length === 0 && !hasVotes) throw unknown(inquiry);
  const outcome = outcomeOf(inquiry);
  // What an operator has forced here is what holds here.
  const [own = "pending"] = islands.map(({ found }) => found?.state);
  const state = own === "pending" ? (outcome ?? own) : own;
  const participants = participantsOf(islands);
  const createdAtUnix = earliest(parts.map((part) => part.createdAtUnix));
  const decidedAtUnix = earliest(parts.map((part) => part.decidedAtUnix));
  const expiresAtUnix = earliest(
    parts.filter((part) => part.state === state).map((part) => part.expiresAtUnix),
  );
  const end =
    state === "pending"
      ? undecidedEnd(inquiry, expiresAtUnix)
      : decidedEnd(
          inquiry,
          { outcome: outcome ?? state, isSure: outcome !== undefined },
          participants,
        );
  const atLeast = islands.some((one) => one.failure !== undefined) ? "at least " : "";
  const count = atLeast + counted(participants.length, "participant");
  const story = [
    ...(createdAtUnix === undefined ? [] : [`began at ${time(createdAtUnix)} and has ${count}`]),
    ...islands.map((answer) => islandSentence(answer, status)),
    ...voters.map((answer) => `vote of ${voterName(answer.voter)}: ${voteText(answer)}`),
    leaderSentence(inquiry),
    ...end.story,
  ];
  return {
    ...{ txnId, state, participants, createdAtUnix, story },
    record: state !== "pending" && end.waitsFor === undefined ? "finished" : "recorded",
    decidedAtUnix: state === "pending" ? undefined : decidedAtUnix,
    expiresAtUnix: expiresAtUnix ?? 0,
    tcTerm: Math.max(0, ...parts.map(({ tcTerm }) => tcTerm)),
    shared: true,
    waitsFor: end.waitsFor,
    islands: islands.map(({ backendHash, found, failure: error }) => {
      return { backendHash, state: found?.state ?? (error ? "unknown" : "nothing"), error };
    }),
  };
}

/** What an undecided transaction waits for, given what keeps the islands from deciding. */
export function awaitedOf(trouble: IslandTrouble | undefined): string {
  if (trouble?.kind === "not served") return "a server with --self";
  if (trouble?.kind === "not founded") return "the founding of the cluster";
  if (trouble?.kind === "no majority") return "a majority of the voters";
  return trouble?.kind === "no leader" ? "a leader" : "the voters' answer";
}

function unknown({ txnId, islands, voters }: Inquiry): Error {
  if (voters.some(hasForgotten)) return forgotten(txnId);
  const silent = islands.filter((one) => one.failure !== undefined).map(voterName);
  const but = silent.length === 0 ? "" : `, but there is no answer from ${silent.join(", ")}`;
  return failure("txn_not_found", `nothing is known of transaction ${txnId}${but}`);
}

function hasForgotten({ found, failure: error }: VoterAnswer): boolean {
  return found === undefined && error === undefined;
}

/** Another island's own state is no proof while votes are kept, since it may have been forced. */
function outcomeOf({ voters, islands, status }: Inquiry): Outcome | undefined {
  const told = voters.find(({ found }) => found?.told !== undefined)?.found?.told;
  if (told !== undefined) return told;
  if (voters.some(hasForgotten)) {
    const states = islands.map(({ found }) => found?.state);
    return states.find((state) => state === "commit" || state === "rollback");
  }
  const accepted = voters.flatMap(({ found }) => found?.accepted ?? []);
  const needed = majorityOf(status.config?.voters ?? []);
  return accepted.find(
    ({ ballot }) =>
      accepted.filter((other) => compareBallots(other.ballot, ballot) === 0).length >= needed,
  )?.state;
}

/** Each participant as its own island describes it, or else as one that has heard of it. */
function participantsOf(islands: readonly IslandAnswer[]): readonly api.TxnParticipantStory[] {
  const all = islands.flatMap(({ backendHash, found }) =>
    (found?.participants ?? []).map((one) => ({
      ...one,
      backendHash: one.backendHash || backendHash,
    })),
  );
  const seen = all.filter(({ now }) => now !== "elsewhere");
  const unseen: api.TxnParticipantStory[] = [];
  for (const one of all.filter(({ now }) => now === "elsewhere")) {
    const isSame = (other: api.TxnParticipantStory): boolean => isSameParticipant(one, other);
    if (!seen.some(isSame) && !unseen.some(isSame)) unseen.push(one);
  }
  return [...seen, ...unseen];
}

function earliest(times: readonly (number | undefined)[]): number | undefined {
  const known = times.filter((one) => one !== undefined);
  return known.length === 0 ? undefined : Math.min(...known);
}

function nameIn({ islands }: IslandsStatus, voter: Omit<Voter, "storeId">): string {
  const island = islands.find(({ backendHash }) => backendHash === voter.backendHash);
  return island === undefined ? voterName(voter) : islandName(island);
}

function islandSentence(answer: IslandAnswer, status: IslandsStatus): string {
  const { backendHash, found, failure: error } = answer;
  const isHere = backendHash === status.backendHash;
  const name = isHere ? `${voterName(answer)} (here)` : nameIn(status, answer);
  if (error !== undefined) return `${name} does not answer: ${error}`;
  const own = found?.participants.filter(({ now }) => now !== "elsewhere") ?? [];
  if (found === undefined || own.length === 0) return `${name} holds nothing of it`;
  const count = counted(own.length, "participant");
  if (found.state === "pending") return `${name} holds ${count}, and knows no outcome`;
  const applied = own.filter((one) => one.applied).length;
  const some = applied === own.length ? "" : `${applied} of `;
  return `${name} has applied ${found.state} to ${some}${count}`;
}

function voteText({ found, failure: error }: VoterAnswer): string {
  if (error !== undefined) return `not known: ${error}`;
  if (found === undefined) return "forgotten";
  if (found.told !== undefined) return `knows that the outcome is ${found.told}`;
  const { accepted } = found;
  if (accepted === undefined) return "has accepted nothing";
  return `has accepted ${accepted.state} in round ${accepted.ballot[0]}`;
}

/** By the answers just given; a witness that was not needed counts as last seen. */
function quorumNow({ voters: answers, status }: Inquiry): Quorum {
  const voters = status.config?.voters ?? [];
  const missing = voters.filter((voter) => {
    const answer = answers.find((one) => one.voter.storeId === voter.storeId);
    if (answer !== undefined) return answer.failure !== undefined;
    return !status.witnesses.some(({ store, reachable }) => store === voter.store && reachable);
  });
  return {
    voters: voters.length,
    answering: voters.length - missing.length,
    needed: majorityOf(voters),
    missing: missing.map((voter) => nameIn(status, voter)),
  };
}

function leaderSentence(inquiry: Inquiry): string {
  const { leaderEndpoint, term, config } = inquiry.status;
  const leader = leaderEndpoint ? `${leaderEndpoint} leads in term ${term}` : "no leader is known";
  const isAsked = config !== undefined && inquiry.voters.length > 0;
  return isAsked ? `${leader}; ${quorumText(quorumNow(inquiry))}` : leader;
}

interface End {
  readonly waitsFor: string | undefined;
  readonly story: readonly string[];
}

function troubleOf(inquiry: Inquiry): IslandTrouble | undefined {
  const quorum = quorumNow(inquiry);
  const isAsked = inquiry.voters.length > 0;
  if (isAsked && quorum.answering < quorum.needed) return noMajority(quorum);
  return islandTroubles(inquiry.status).find(
    ({ blocks, kind }) => blocks && kind !== "no majority",
  );
}

function undecidedEnd(inquiry: Inquiry, deadline: number | undefined): End {
  const { txnId, voters, nowUnix } = inquiry;
  const trouble = troubleOf(inquiry);
  const isBegun = voters.some(({ found }) => found?.accepted !== undefined);
  const isOverdue = deadline !== undefined && deadline <= nowUnix;
  const overdue = isOverdue ? [`its time ran out at ${time(deadline)}`] : [];
  const waitsFor = awaitedOf(trouble);
  if (trouble !== undefined) {
    const mayBeDecided = isBegun || trouble.kind !== "no leader";
    const lastResort =
      `last resort: \`lockd txn resolve ${txnId} commit|rollback\` frees this island's keys, ` +
      "but the others may end the other way";
    const story = [
      ...overdue,
      `${mayBeDecided ? "may be decided already" : "is not decided"}; it waits for ${waitsFor}, ` +
        "and its keys stay held meanwhile",
      `next: ${trouble.fix}`,
      ...(trouble.kind === "no majority" ? [lastResort] : []),
    ];
    return { waitsFor, story };
  }
  if (isBegun || isOverdue || deadline === undefined) {
    const asked = isBegun ? "to finish the decision that was begun" : "to roll it back";
    const next = `the voters are asked within seconds ${asked}: \`lockd txn replay\` does it now`;
    return { waitsFor, story: [...overdue, next] };
  }
  const next = `at ${time(deadline)} the voters are asked to roll it back`;
  return {
    waitsFor: "its client",
    story: [`is not decided; it waits for its client to commit or roll back, and ${next}`],
  };
}

function decidedEnd(
  { islands, status }: Inquiry,
  { outcome, isSure }: { readonly outcome: Outcome; readonly isSure: boolean },
  participants: readonly api.TxnParticipantStory[],
): End {
  const behind = new Set(participants.filter((one) => !one.applied).map((one) => one.backendHash));
  const story = [
    isSure ? `the outcome is ${outcome}` : `it is ${outcome} here, and no voter confirms that now`,
  ];
  for (const answer of islands) {
    const { backendHash, found, failure: error } = answer;
    const name = voterName(answer);
    if (found !== undefined && found.state !== "pending" && found.state !== outcome) {
      const which = isSure ? "it was forced" : "one of them was forced";
      story.push(`${name} has ${found.state}; ${which}, and its keys have to be put right by hand`);
    } else if (error !== undefined) {
      if (behind.has(backendHash)) story.push(`${name} follows when it is back; start it`);
    } else if (found === undefined) {
      // It was named as a participant, and has nothing that could be applied.
      behind.delete(backendHash);
    } else if (behind.has(backendHash)) {
      story.push(`${name} follows within seconds: \`lockd txn replay\` there does it now`);
    }
  }
  for (const backendHash of behind) {
    if (islands.some((one) => one.backendHash === backendHash)) continue;
    story.push(`${nameIn(status, { backendHash })} has not confirmed it, and is told again`);
  }
  if (behind.size === 0) story.push("every known participant has followed");
  const names = [...behind].map((backendHash) => voterName({ backendHash }));
  return { waitsFor: names.length === 0 ? undefined : names.join(", "), story };
}
