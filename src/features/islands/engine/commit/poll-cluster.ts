/** Asks all islands and voters what they know of one distributed transaction. Changes nothing. */
import { LockdApiError } from "../../../../api/errors.ts";
import type { TxnVote, Voter, VoterConfig } from "../../../../api/islands.ts";
import { txnCalls } from "../../../../api/operations/transactions.ts";
import type { TxnExplanation } from "../../../../api/transactions.ts";
import { within } from "../../../../ports/clock.ts";
import { firstBallot } from "../consensus/ballots.ts";
import type { Island } from "../consensus/island.ts";
import { majorityOf } from "../consensus/voters.ts";

/** Milliseconds for which each response is awaited; few, because a person is waiting. */
const responseWaitMs = 1_500;

/** The same for an island that has stopped responding to probes. */
const silentWaitMs = 100;

/**
 * With neither `found` nor `failure`, the peer has responded and knows nothing of the transaction.
 */
interface PeerResponse<Found> {
  readonly found?: Found | undefined;
  readonly failure?: string | undefined;
}

export interface IslandReport extends PeerResponse<TxnExplanation> {
  readonly backendHash: string;
}

export interface VoterReport extends PeerResponse<TxnVote> {
  readonly voter: Voter;
}

export interface ClusterReport {
  /** This island first. */
  readonly islands: readonly IslandReport[];
  /** Without the witnesses, unless they were needed. */
  readonly voters: readonly VoterReport[];
}

/** `own` is this island's explanation. Never rejects. */
export async function pollCluster(
  island: Island,
  config: VoterConfig,
  txnId: string,
  own: TxnExplanation | undefined,
): Promise<ClusterReport> {
  const { directory, backendHash: ownHash } = island;
  const askIsland = async (backendHash: string): Promise<IslandReport> => {
    const request = { txnId, clusterId: config.clusterId };
    const part = directory.callIsland(backendHash, txnCalls.explain, request).catch(unlessUnknown);
    return { backendHash, ...(await awaitBriefly(island, backendHash, part)) };
  };
  const others = config.islands.filter((hash) => hash !== ownHash);
  const [islands, voters] = await Promise.all([
    Promise.all(others.map(askIsland)),
    askVoters(island, config, txnId),
  ]);
  return { islands: [{ backendHash: ownHash, found: own }, ...islands], voters };
}

async function askVoters(island: Island, { voters, epoch }: VoterConfig, txnId: string) {
  const ask = async (voter: Voter): Promise<VoterReport> => {
    // Without a state, the first ballot only reads.
    const request = { storeId: voter.storeId, epoch, votes: [{ txnId, ballot: firstBallot }] };
    const reading = island.directory.storeOf(voter).vote(request);
    const vote = reading.then(({ votes }) => votes[0]);
    return { voter, ...(await awaitBriefly(island, voter.backendHash, vote)) };
  };
  const reports = await Promise.all(voters.filter(({ store }) => store === undefined).map(ask));
  const isLearned = reports.some(({ found }) => found?.told !== undefined);
  const blank = reports.filter(({ found, failure }) => failure === undefined && !found?.accepted);
  // Each request to a witness costs money, so they are asked only if the islands leave doubt.
  if (isLearned || (blank.length === reports.length && blank.length >= majorityOf(voters))) {
    return reports;
  }
  const witnesses = voters.filter(({ store }) => store !== undefined);
  return [...reports, ...(await Promise.all(witnesses.map(ask)))];
}

async function awaitBriefly<Found>(
  { clock, ended, directory, detector }: Island,
  backendHash: string | undefined,
  call: Promise<Found | undefined>,
): Promise<PeerResponse<Found>> {
  const [endpoint = ""] = directory.endpointsOf(backendHash ?? "");
  const waitMs = detector.isSilent(endpoint) ? silentWaitMs : responseWaitMs;
  let response: PeerResponse<Found> = { failure: `no response within ${waitMs} ms` };
  const waiting = call.then(
    (found) => {
      response = { found };
    },
    (error: unknown) => {
      response = { failure: error instanceof Error ? error.message : String(error) };
    },
  );
  await within(clock, waitMs, waiting, ended);
  return response;
}

function unlessUnknown(error: unknown): undefined {
  if (error instanceof LockdApiError && error.code === "txn_not_found") return undefined;
  throw error;
}
