/** Explains a distributed transaction, from the reports of all islands and voters. Pure. */

import { failure } from "../../../../api/errors.ts";
import type { IslandsStatus, Voter } from "../../../../api/islands.ts";
import type * as api from "../../../../api/transactions.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import { counted, time } from "../../../../engine/transactions/explain/explain-txn.ts";
import { isSameParticipant, type Outcome } from "../../../../engine/transactions/txn-record.ts";
import {
  type IslandProblem,
  islandName,
  islandProblems,
  leaderTrouble,
  majorityOf,
  noMajority,
  problemsOf,
  type Quorum,
  quorumText,
  serverIn,
  successorOf,
  voterIn,
  voterName,
} from "../../api/island-health.ts";
import { compareBallots } from "../consensus/ballots.ts";
import { txnForgotten } from "../consensus/errors.ts";
import type { ClusterReport, IslandReport, VoterReport } from "./poll-cluster.ts";

export interface Inquiry extends ClusterReport {
  readonly txnId: string;
  readonly status: IslandsStatus;
  readonly nowMs: number;
}

/** @throws txn_not_found if no island or voter that responds knows the transaction */
export function explainDistributed(request: Inquiry): api.TxnExplanation {
  const inquiry = {
    ...request,
    islands: request.islands.map((one) => unlessReplaced(one, request)),
  };
  const { txnId, islands, voters, status } = inquiry;
  const parts = islands.flatMap(({ found }) => found ?? []);
  const hasVotes = voters.some(({ found }) => (found?.told ?? found?.accepted) !== undefined);
  if (parts.length === 0 && !hasVotes) throw unknown(inquiry);
  const outcome = outcomeOf(inquiry);
  const state = outcome ?? unconfirmedState(inquiry);
  const participants = participantsOf(islands, state);
  const createdAtUnix = earliest(parts.map((part) => part.createdAtUnix));
  const decidedAtUnix = earliest(parts.map((part) => part.decidedAtUnix));
  const expiresAtUnix = earliest(
    parts.filter((part) => part.state === state).map((part) => part.expiresAtUnix),
  );
  const end =
    state === "pending"
      ? undecidedEnd(inquiry, expiresAtUnix)
      : decidedEnd(inquiry, { outcome: state, isConfirmed: outcome !== undefined }, participants);
  const count = counted(participants.length, "known participant");
  const story = [
    ...(createdAtUnix === undefined ? [] : [`began at ${time(createdAtUnix)} and has ${count}`]),
    ...islands.map((report) => islandSentence(report, status)),
    ...voters.map((report) => `vote of ${voterIn(status, report.voter)}: ${voteText(report)}`),
    leaderSentence(inquiry),
    ...end.story,
  ];
  return {
    txnId,
    state,
    participants,
    createdAtUnix,
    story,
    record: state !== "pending" && end.waitsFor === undefined ? "finished" : "recorded",
    decidedAtUnix: state === "pending" ? undefined : decidedAtUnix,
    expiresAtUnix: expiresAtUnix ?? 0,
    tcTerm: Math.max(0, ...parts.map(({ tcTerm }) => tcTerm)),
    shared: true,
    waitsFor: end.waitsFor,
    restoredFromUnix: islands[0]?.found?.restoredFromUnix,
    islands: islands.map(({ backendHash, found, failure: error }) => {
      return { backendHash, state: found?.state ?? (error ? "unknown" : "nothing"), error };
    }),
  };
}

/** What an undecided transaction waits for, given what keeps the islands from deciding. */
export function waitReasonOf(problem: IslandProblem | undefined): string {
  if (problem?.kind === "not served") return "a server with --self";
  if (problem?.kind === "not founded") return "the founding of the cluster";
  if (problem?.kind === "left") return "this island's return to the cluster";
  return problem?.kind === "no majority" ? "a majority of the voters" : "the voters' response";
}

function unknown({ txnId, islands, voters, status }: Inquiry): Error {
  if (voters.some(hasForgotten)) return txnForgotten(txnId);
  const silent = islands
    .filter((one) => one.failure !== undefined)
    .map((one) => voterIn(status, one));
  const but = silent.length === 0 ? "" : `, but there is no response from ${silent.join(", ")}`;
  return failure("txn_not_found", `nothing is known of transaction ${txnId}${but}`);
}

function hasForgotten({ found, failure: error }: VoterReport): boolean {
  return found === undefined && error === undefined;
}

/** The response of a successor says nothing about the island that was asked. */
function unlessReplaced(report: IslandReport, { status }: Inquiry): IslandReport {
  const backendHash = successorOf(report.backendHash, status);
  if (backendHash === undefined) return report;
  const failure = `${voterIn(status, { backendHash })} has taken its address`;
  return { backendHash: report.backendHash, failure };
}

/** A restore rolls back without asking the voters, so that says nothing about the outcome. */
function isRolledBackByRestore(part: api.TxnExplanation | undefined): boolean {
  return part?.state === "rollback" && part.restoredFromUnix !== undefined;
}

/**
 * The state to show if the votes yield no outcome: this island's, or any island's once the votes
 * are deleted.
 */
function unconfirmedState({ islands, voters, status }: Inquiry): api.TxnState {
  const parts = islands.slice(0, voters.some(hasForgotten) ? undefined : 1).map((one) => one.found);
  const mayAsk = status.selfEndpoint !== undefined && !voters.some(hasForgotten);
  const decided = parts.filter((part) => part !== undefined && part.state !== "pending");
  const trusted = decided.find((part) => !isRolledBackByRestore(part));
  return (trusted ?? (mayAsk ? undefined : decided[0]))?.state ?? "pending";
}

/**
 * The outcome according to the votes. An island's own state may have been forced, or set by a
 * restore.
 */
function outcomeOf({ voters, status }: Inquiry): Outcome | undefined {
  const told = voters.find(({ found }) => found?.told !== undefined)?.found?.told;
  if (told !== undefined) return told;
  const accepted = voters.flatMap(({ found }) => found?.accepted ?? []);
  const needed = majorityOf(status.config?.voters ?? []);
  return accepted.find(
    ({ ballot }) =>
      accepted.filter((other) => compareBallots(other.ballot, ballot) === 0).length >= needed,
  )?.state;
}

/** Each participant as its own island describes it, or else as another island has recorded it. */
function participantsOf(
  islands: readonly IslandReport[],
  state: api.TxnState,
): readonly api.TxnParticipantStory[] {
  const all = islands.flatMap(({ backendHash, found }) =>
    (found?.participants ?? []).map((one) => ({
      ...one,
      backendHash: one.backendHash || backendHash,
      applied: one.applied && found?.state === state,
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

function islandSentence(report: IslandReport, status: IslandsStatus): string {
  const { backendHash, found, failure: error } = report;
  const isHere = backendHash === status.backendHash;
  const name = isHere ? `${voterIn(status, report)} (here)` : nameIn(status, report);
  if (error !== undefined) return `${name} does not respond: ${error}`;
  const own = found?.participants.filter(({ now }) => now !== "elsewhere") ?? [];
  if (found === undefined || own.length === 0) return `${name} holds nothing of it`;
  const count = counted(own.length, "participant");
  if (found.state === "pending") return `${name} holds ${count}, and knows no outcome`;
  if (found.restoredFromUnix !== undefined) {
    return `${name} has recorded ${found.state}, but ${restoredText(found.restoredFromUnix)}`;
  }
  const applied = own.filter((one) => one.applied).length;
  const some = applied === own.length ? "" : `${applied} of `;
  return `${name} has applied ${found.state} to ${some}${count}`;
}

function voteText({ found, failure: error }: VoterReport): string {
  if (error !== undefined) return `not known: ${error}`;
  if (found === undefined) return "forgotten";
  if (found.told !== undefined) return `knows that the outcome is ${found.told}`;
  const { accepted } = found;
  if (accepted === undefined) return "has accepted nothing";
  return `has accepted ${accepted.state} in round ${accepted.ballot[0]}`;
}

/** The quorum according to this poll. A witness that was not asked counts as it was last seen. */
function quorumNow({ voters: reports, status }: Inquiry): Quorum {
  const voters = status.config?.voters ?? [];
  const missing = voters.filter((voter) => {
    const report = reports.find((one) => one.voter.storeId === voter.storeId);
    if (report !== undefined) return report.failure !== undefined;
    return !status.witnesses.some(({ store, reachable }) => store === voter.store && reachable);
  });
  return {
    voters: voters.length,
    responding: voters.length - missing.length,
    needed: majorityOf(voters),
    missing: missing.map((voter) => nameIn(status, voter)),
  };
}

function leaderSentence(inquiry: Inquiry): string {
  const { leaderEndpoint, term, config } = inquiry.status;
  const server = leaderEndpoint && serverIn(inquiry.status, leaderEndpoint);
  // This inquiry is more recent than the status, which is that of the last poll.
  const island = inquiry.status.islands.find(({ endpoint }) => endpoint === leaderEndpoint);
  const report =
    island && inquiry.voters.find((one) => one.voter.backendHash === island.backendHash);
  const trouble =
    report?.failure === undefined ? leaderTrouble(inquiry.status) : "does not respond";
  const state = trouble ? `was elected in term ${term}, and ${trouble}` : `leads in term ${term}`;
  const leader = server ? `${server} ${state}` : "no leader is known";
  const isAsked = config !== undefined && inquiry.voters.length > 0;
  return isAsked ? `${leader}; ${quorumText(quorumNow(inquiry))}` : leader;
}

interface Conclusion {
  readonly waitsFor: string | undefined;
  readonly story: readonly string[];
}

function problemOf(inquiry: Inquiry): IslandProblem | undefined {
  const quorum = quorumNow(inquiry);
  const isAsked = inquiry.voters.length > 0;
  const found = islandProblems(inquiry.status).find(
    ({ blocks, kind }) => blocks && kind !== "no majority",
  );
  const lacksMajority = isAsked && quorum.responding < quorum.needed;
  return lacksMajority && found?.kind !== "left" ? noMajority(quorum) : found;
}

function undecidedEnd(inquiry: Inquiry, deadline: number | undefined): Conclusion {
  const { txnId, islands, nowMs } = inquiry;
  const isOverdue = deadline !== undefined && deadline <= toSeconds(nowMs);
  const { waitsFor, story } = awaitedStep(inquiry, deadline);
  const early = islands
    .filter(({ found }) => found !== undefined && found.state !== "pending")
    .map((one) => {
      const unless = `unless it ends with \`lockd txn ${one.found?.state} ${txnId}\``;
      const name = voterIn(inquiry.status, one);
      return `${name} has ${one.found?.state} already, so it is split ${unless}`;
    });
  const overdue = isOverdue ? [`its time ran out at ${time(deadline)}`] : [];
  return { waitsFor, story: [...overdue, ...story, ...early] };
}

function awaitedStep(inquiry: Inquiry, deadline: number | undefined): Conclusion {
  const { txnId, voters, nowMs } = inquiry;
  if (voters.some(hasForgotten)) {
    const story = [
      "the voters have forgotten its outcome, as this island was away for too long",
      "next: find out from the other islands' keys how it ended, and run " +
        `\`lockd txn resolve ${txnId} commit|rollback --force ${txnId}\` on each that holds it`,
    ];
    return { waitsFor: "an operator", story };
  }
  const problem = problemOf(inquiry);
  const isStarted = voters.some(({ found }) => found?.accepted !== undefined);
  const waitsFor = waitReasonOf(problem);
  if (problem !== undefined) {
    const held = deadline === undefined ? "" : ", and its keys stay held meanwhile";
    const lastResort =
      `last resort: \`lockd txn resolve ${txnId} commit|rollback\` frees this island's keys, ` +
      "but the others may end the other way";
    const story = [
      `may be decided already; it waits for ${waitsFor}${held}`,
      ...(problem.kind === "left" ? [problem.text] : []),
      `next: ${problem.fix}`,
      ...(problem.kind === "no majority" ? [lastResort] : []),
    ];
    return { waitsFor, story };
  }
  if (!isStarted && (deadline === undefined || deadline > toSeconds(nowMs))) {
    const client = "is not decided; it waits for its client to commit or roll back";
    const next =
      deadline === undefined ? [] : [`unless renewed, it is due for rollback at ${time(deadline)}`];
    return { waitsFor: "its client", story: [client, ...next] };
  }
  const request = isStarted ? "to finish the decision that was begun" : "to roll it back";
  const next = "`lockd txn replay` tries that now";
  return { waitsFor, story: [`the voters have to be asked ${request}: ${next}`] };
}

interface ExplainedOutcome {
  readonly outcome: Outcome;
  /** True if the voters have confirmed it. */
  readonly isConfirmed: boolean;
}

function decidedEnd(
  inquiry: Inquiry,
  decision: ExplainedOutcome,
  participants: readonly api.TxnParticipantStory[],
): Conclusion {
  const { outcome, isConfirmed } = decision;
  const hashes = new Set([...inquiry.islands, ...participants].map((one) => one.backendHash));
  const open = [...hashes].flatMap((backendHash) => {
    const own = participants.filter((one) => one.backendHash === backendHash);
    return remainingOn(backendHash, inquiry, decision, own) ?? [];
  });
  const unconfirmed = inquiry.voters.some(hasForgotten)
    ? `an island has ${outcome}, and the voters have forgotten it`
    : `it is ${outcome} here, and no voter confirms that now`;
  const story = [
    isConfirmed ? `the outcome is ${outcome}` : unconfirmed,
    ...open.flatMap((one) => one.story),
    ...(open.length === 0 ? ["every known participant has followed"] : []),
  ];
  const awaited = new Set(open.flatMap(({ waitsFor }) => waitsFor ?? []));
  return { waitsFor: awaited.size === 0 ? undefined : [...awaited].join(", "), story };
}

/** What remains to be done or checked on one island; undefined if it has applied the outcome. */
function remainingOn(
  backendHash: string,
  { txnId, islands, voters, status }: Inquiry,
  { outcome, isConfirmed }: ExplainedOutcome,
  own: readonly api.TxnParticipantStory[],
): Conclusion | undefined {
  const name = voterIn(status, { backendHash });
  const report = islands.find((one) => one.backendHash === backendHash);
  const { found, failure: error } = report ?? {};
  const isBehind = own.some(({ applied }) => !applied);
  const waits = (...story: string[]): Conclusion => ({ waitsFor: name, story });
  const doubt = (text: string): Conclusion => ({ waitsFor: undefined, story: [text] });
  if (found !== undefined && found.state !== "pending" && found.state !== outcome) {
    const forced = isConfirmed ? "it was forced" : "one of them was forced";
    const why = isRolledBackByRestore(found) ? "a restore rolled it back" : forced;
    const story = [`${name} has ${found.state}; ${why}, and its keys have to be put right by hand`];
    return { waitsFor: "an operator", story };
  }
  // After a rollback, a store that has lost the changes is as it should be.
  const mayLack = outcome === "commit" && own.length > 0;
  const force = `\`lockd txn resolve ${txnId} ${outcome} --force ${txnId}\``;
  const isAwaited = isBehind && islands.some((one) => one.found?.record === "recorded");
  const seen = status.islands.find((one) => one.backendHash === backendHash);
  const next = (seen ? problemsOf(seen, status) : []).map(({ fix }) => `next: ${fix}`);
  if (successorOf(backendHash, status) !== undefined) {
    const text = `${name} was replaced by another store, which may lack its changes; check them`;
    if (isAwaited) return waits(text, ...next);
    return mayLack ? doubt(text) : undefined;
  }
  if (report === undefined && isBehind) {
    const text = `${name} is not in the cluster, and has not confirmed it`;
    if (!isAwaited) return doubt(`${text}; if it returns in time, it asks the voters`);
    return waits(text, `next: if it is gone for good, ${force} stops waiting for it`);
  }
  if (report === undefined || error !== undefined) {
    if (!isBehind) return doubt(`${name} gave no response, and may hold participants that wait`);
    const restored = `if ${name} is restored from a backup instead, it does not follow`;
    return waits(
      `${name} follows when it is back; start it`,
      ...(mayLack ? [restored] : []),
      ...next,
    );
  }
  if (found === undefined) {
    const why = isBehind ? "nothing was staged there" : "its record has expired";
    const text = `${name} has no record of it: ${why}, or its store was restored or emptied since`;
    return mayLack ? doubt(`${text}; check its keys`) : undefined;
  }
  if (isBehind) {
    const isTooLate = found.state === "pending" && voters.some(hasForgotten);
    const step = isTooLate ? `run ${force} there` : "`lockd txn replay` there tries now";
    return waits(`${name} has not followed yet: ${step}`);
  }
  const isRestored = mayLack && found.restoredFromUnix !== undefined;
  return isRestored ? doubt(`check the keys on ${name}, which was restored`) : undefined;
}

export function restoredText(fromUnix: number): string {
  return `was restored from a backup of ${time(fromUnix)}, and may lack its changes`;
}
