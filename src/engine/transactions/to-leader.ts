/** The way of a decision to the leader. */
import { LockdApiError } from "../../api/errors.ts";
import { txnCalls } from "../../api/operations/transactions.ts";
import type { Island } from "../consensus/island.ts";
import { noLeader, notFounded, notLeader } from "../consensus/refusals.ts";
import { isAlone } from "../consensus/voters.ts";
import type { Settled } from "./coordinator.ts";
import type { DecisionRequest } from "./decide-txn.ts";
import { fanOutMsMax } from "./fan-out.ts";

/** Where decisions are made now; without `leader`, here. */
export interface Route {
  readonly term: number;
  readonly leader?: string | undefined;
}

/** @throws tc_unavailable */
export function routeOf({ parts, directory }: Island): Route {
  const { config } = parts.standing();
  const leader = parts.node.liveLeader();
  if (config === undefined) throw notFounded();
  if (isAlone(config)) return { term: leader?.term ?? 0 };
  if (leader === undefined) throw noLeader();
  const { term, endpoint, isSelf } = leader;
  if (isSelf) return { term };
  return directory.isStrangerAt(endpoint) ? { term } : { term, leader: endpoint };
}

/** Passed on, these would make a client think that this server is a standby, or is stopping. */
const leadersOwnCodes = new Set(["node_passive", "shutdown_draining"]);

/** The answer names the outcome, also if that is not the one asked for. @throws tc_not_leader */
export async function forward(
  { parts }: Island,
  leader: string,
  { txnId, state, expiresAtUnix = 0, participants: named = [], caller }: DecisionRequest,
): Promise<Settled> {
  const { peers, fanOut, ended } = parts;
  // At the leader, "here" is another island.
  const participants = named.map(({ namespace, key, backendHash, staged }) => {
    return { namespace, key, backendHash: backendHash || parts.backendHash, staged };
  });
  const clusterId = parts.standing().config?.clusterId;
  const onBehalfOf = caller?.rights?.();
  const sent = { txnId, state, participants, expiresAtUnix, clusterId, onBehalfOf, forwarded: "1" };
  const timeoutMs = fanOut.timeoutMs + (state === "pending" ? 0 : fanOutMsMax(fanOut));
  try {
    const answer = await peers.call(leader, txnCalls.decide, sent, { timeoutMs, signal: ended });
    return { ...answer, error: undefined };
  } catch (error) {
    const isAnswer = error instanceof LockdApiError && !leadersOwnCodes.has(error.code);
    if (!isAnswer) throw notLeader(leader, error);
    if (state === "pending" || error.code !== "txn_fanout_failed") throw error;
    return { state, error };
  }
}
