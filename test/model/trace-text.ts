/** How traces name transactions, configurations and votes. */
import type { Ballot, TxnVote, VoterConfig } from "../../src/api/islands.ts";
import type { AcceptorState } from "../../src/features/islands/engine/consensus/acceptor-state.ts";

/** The id of the transaction that was made in this second. */
export function txnIdAt(second: number): string {
  return (second * 8).toString(32).padStart(7, "0");
}

export function txnName(txnId: string): string {
  return `t${Number.parseInt(txnId, 32) / 8}`;
}

export function configText({ clusterId, epoch, islands, voters, named }: VoterConfig): string {
  const ids = voters.map(({ storeId }) => storeId).join(" ");
  const kind = named === true ? "named voters" : "voters";
  return `epoch ${epoch} of ${clusterId} (islands ${islands.join(" ")}; ${kind} ${ids})`;
}

function ballotText([round, tag]: Ballot): string {
  return tag === undefined ? "0" : `${round}.${tag.slice(0, 3)}`;
}

export function voteText({ txnId, promised, accepted, told }: TxnVote): string {
  if (told !== undefined) return `${txnName(txnId)}: ${told} is decided`;
  const state = accepted ? `${accepted.state} in ${ballotText(accepted.ballot)}` : "nothing";
  return `${txnName(txnId)}: promised ${ballotText(promised)}, accepted ${state}`;
}

/** Describes a change of the acceptor state; empty if nothing relevant has changed. */
export function changeText(before: AcceptorState, after: AcceptorState): string {
  const { storeId, config, votedEpoch, next, joinsFrom, votesFrom, voidBefore } = after;
  const changes = [
    storeId !== before.storeId && `is now ${storeId}`,
    config !== before.config && `knows ${config ? configText(config) : "no cluster"}`,
    voidBefore > before.voidBefore && "voids its votes",
    votedEpoch > before.votedEpoch && `begins to vote in epoch ${votedEpoch}`,
    next.accepted !== before.next.accepted &&
      next.accepted !== undefined &&
      `accepts ${configText(next.accepted.state)}`,
    joinsFrom > before.joinsFrom && `takes in nothing before t${joinsFrom}`,
    votesFrom > before.votesFrom && `forgets all before t${votesFrom}`,
  ];
  return changes.filter(Boolean).join(", ");
}
