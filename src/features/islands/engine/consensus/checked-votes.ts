/** Validates the votes and configurations that other servers send, beyond their JSON types. */
import { failure } from "../../../../api/errors.ts";
import type * as api from "../../../../api/islands.ts";
import { checkTxnId } from "../../../../engine/txn-ids.ts";
import { firstBallot, isBallot } from "./ballots.ts";

function ensure(condition: boolean, what: string): void {
  if (!condition) throw failure("invalid_body", what);
}

function checkBallot(ballot: unknown): void {
  ensure(isBallot(ballot), 'a ballot is [0] or [round, "<16 hex digits>"]');
}

function checkOutcome(state: unknown): void {
  ensure(state === "commit" || state === "rollback", "an outcome is commit or rollback");
}

export function checkOutcomes(outcomes: readonly api.TxnOutcome[] = []): readonly api.TxnOutcome[] {
  for (const { state } of outcomes) checkOutcome(state);
  return outcomes.map(({ txnId, state }) => ({ txnId: checkTxnId(txnId), state }));
}

/** Also fills in the lists that the protocol may omit. */
export function checkConfig(config: api.VoterConfig | undefined): api.VoterConfig {
  const { clusterId = "", epoch = 0, islands = [], voters = [], previous = [] } = config ?? {};
  ensure(clusterId !== "" && epoch > 0, "a configuration has a cluster id and an epoch");
  ensure(islands.length > 0 && voters.length > 0, "a configuration has islands and voters");
  for (const { storeId, backendHash, store } of [...voters, ...previous]) {
    ensure(
      Boolean(storeId && (backendHash || store)),
      "a voter has a store id, and a hash or a URL",
    );
  }
  return { ...config, clusterId, epoch, islands, voters, previous };
}

export function checkProposals(votes: readonly api.TxnProposal[] = []): readonly api.TxnProposal[] {
  return votes.map(({ txnId, ballot, state }) => {
    checkBallot(ballot);
    if (state !== undefined) checkOutcome(state);
    ensure(state !== "rollback" || ballot[0] !== firstBallot[0], "ballot [0] can only say commit");
    return { txnId: checkTxnId(txnId), ballot, state };
  });
}

export function checkNext({
  ballot,
  state,
}: api.Proposal<api.VoterConfig>): api.Proposal<api.VoterConfig> {
  checkBallot(ballot);
  ensure(ballot[0] !== firstBallot[0], "the next configuration is never decided in ballot [0]");
  return { ballot, state: state && checkConfig(state) };
}

export function checkVotes(votes: readonly api.TxnVote[] = []): readonly api.TxnVote[] {
  return votes.map(({ txnId, promised, accepted, told }) => {
    checkBallot(promised);
    if (accepted !== undefined) checkProposals([{ txnId, ...accepted }]);
    for (const state of [accepted && (accepted.state ?? ""), told]) {
      if (state !== undefined) checkOutcome(state);
    }
    return { txnId: checkTxnId(txnId), promised, accepted, told };
  });
}
