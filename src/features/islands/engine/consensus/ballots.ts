/**
 * The rules of single-decree Paxos, as pure functions.
 *
 * Ballot `[0]` skips the first phase: it needs no promises, because the only value that may be
 * proposed in it is "commit". Every other attempt takes a unique ballot, gathers promises from a
 * majority, and proposes the value that was accepted in the highest ballot among them, if any.
 */
import type { Ballot, Outcome, Proposal, TxnVote, Vote } from "../../../../api/islands.ts";

export const firstBallot: Ballot = [0];

export const noVote: Vote<never> = { promised: firstBallot };

export function compareBallots(one: Ballot, other: Ballot): number {
  const tag = one[1] ?? "";
  const otherTag = other[1] ?? "";
  return one[0] - other[0] || Number(tag > otherTag) - Number(tag < otherTag);
}

/**
 * An acceptor's vote after a proposal; one without `state` asks for a promise. Returns the same
 * object if the acceptor refuses, or if the proposal is a repetition.
 */
export function castVote<State>(
  vote: Vote<State>,
  { ballot, state }: Proposal<State>,
): Vote<State> {
  const order = compareBallots(ballot, vote.promised);
  if (order < 0) return vote;
  if (state === undefined) return order === 0 ? vote : { ...vote, promised: ballot };
  const isRepeated = vote.accepted && compareBallots(vote.accepted.ballot, ballot) === 0;
  return isRepeated ? vote : { ...vote, promised: ballot, accepted: { ballot, state } };
}

export function isYes(vote: Vote<unknown>, ballot: Ballot): boolean {
  return compareBallots(vote.promised, ballot) === 0;
}

/** The highest promise, and what was accepted in the highest ballot. */
export function highest<State>(votes: readonly Vote<State>[]): Vote<State> {
  let { promised, accepted }: Vote<State> = noVote;
  for (const vote of votes) {
    if (compareBallots(vote.promised, promised) > 0) promised = vote.promised;
    if (vote.accepted === undefined) continue;
    const isHigher = !accepted || compareBallots(vote.accepted.ballot, accepted.ballot) > 0;
    if (isHigher) accepted = vote.accepted;
  }
  return { promised, accepted };
}

/**
 * The value to propose when more voters have promised than a `majority`. Paxos allows any majority
 * of the promises, so this uses the one whose highest accepted ballot is lowest. Undefined if that
 * majority has accepted nothing, which proves that nothing is decided.
 */
export function leastBinding<State>(votes: readonly Vote<State>[], majority: number) {
  const accepted = votes.flatMap((vote) => vote.accepted ?? []);
  accepted.sort((one, other) => compareBallots(one.ballot, other.ballot));
  const blank = votes.length - accepted.length;
  return blank >= majority ? undefined : accepted.slice(0, majority - blank).at(-1)?.state;
}

/** Merges another store's vote into this store's. Returns the same object if that adds nothing. */
export function mergeVotes(own: TxnVote, other: TxnVote): TxnVote {
  const { promised, accepted } = highest<Outcome>([own, other]);
  const told = other.told ?? own.told;
  const isSame = isYes(own, promised) && accepted === own.accepted && told === own.told;
  return isSame ? own : { txnId: own.txnId, promised, accepted, told };
}

/** A ballot above `seen` that nobody else has used; `fraction` draws from [0, 1). */
export function ballotAbove(seen: Ballot, fraction: () => number): Ballot {
  const half = (): string =>
    Math.floor(fraction() * 2 ** 32)
      .toString(16)
      .padStart(8, "0");
  return [seen[0] + 1, half() + half()];
}

export function isBallot(value: unknown): value is Ballot {
  if (!Array.isArray(value)) return false;
  const [round, tag] = value;
  if (value.length === 1) return round === 0;
  const isTag = typeof tag === "string" && /^[0-9a-f]{16}$/.test(tag);
  return value.length === 2 && Number.isSafeInteger(round) && round > 0 && isTag;
}
