/**
 * Finds the leader, and makes an island's calls to it: forwarding a request, and enlisting. While
 * the leader is unknown or suspected, the island coordinates by itself.
 */

import { LockdApiError } from "../../../../api/errors.ts";
import { txnCalls } from "../../../../api/operations/transactions.ts";
import { toSeconds } from "../../../../engine/time/seconds.ts";
import type { TxnStatus } from "../../../../engine/transactions/apply/outcome-applier.ts";
import type { DecisionRequest } from "../../../../engine/transactions/decide/decision-recorder.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import {
  conflict,
  notEverywhere,
  type Outcome,
  type TxnRecord,
} from "../../../../engine/transactions/txn-record.ts";
import { rightsFor } from "../../../../engine/transactions/txn-rights.ts";
import { hasLeft, noLeader, notBootstrapped, notLeader } from "../consensus/errors.ts";
import type { Island } from "../consensus/island.ts";
import { isAlone } from "../consensus/voters.ts";
import { fanOutMsMax } from "./fan-out.ts";
import type { PaxosDecider } from "./paxos-decider.ts";
import { remoteParts } from "./remote-parts.ts";

export type LeaderAccess = Pick<
  Island,
  "backendHash" | "options" | "config" | "directory" | "detector" | "ended"
>;

/** Where decisions are made now: at `leader`, or here if that is undefined. */
interface Route {
  readonly term: number;
  readonly leader?: string | undefined;
  /** Here, although this server does not lead. */
  readonly isLeaderless?: true;
}

/** True while this island coordinates by itself. A server that has left its cluster never does. */
export function isLeaderless({ config, options: { node }, detector }: LeaderAccess): boolean {
  if (config === undefined || isAlone(config)) return false;
  const leader = node.liveLeader();
  if (leader === undefined) return node.liveMembers().length > 0;
  return !leader.isSelf && detector.isSuspected(leader.endpoint);
}

/** Keeps the leader under observation, so that its failure is known before a call waits for it. */
export function monitorLeader({ options, detector }: LeaderAccess): void {
  const leader = options.node.liveLeader();
  if (leader?.isSelf === false) detector.monitor(leader.endpoint);
}

/** The route of a request that can do without the leader. @throws tc_unavailable */
export function routeOf(island: LeaderAccess): Route {
  monitorLeader(island);
  if (!isLeaderless(island)) return leaderRouteOf(island);
  const { node } = island.options;
  return { term: node.liveLeader()?.term ?? node.lastTerm(), isLeaderless: true };
}

/** The route of a request that needs the leader. @throws tc_unavailable */
export function leaderRouteOf({ config, options, directory }: LeaderAccess): Route {
  const leader = options.node.liveLeader();
  if (config === undefined) throw notBootstrapped();
  if (isAlone(config)) return { term: leader?.term ?? 0 };
  if (leader === undefined) throw options.node.liveMembers().length > 0 ? noLeader() : hasLeft();
  const { term, endpoint, isSelf } = leader;
  if (isSelf) return { term };
  return directory.isOutsideClusterAt(endpoint) ? { term } : { term, leader: endpoint };
}

/** Errors about the leader's server. A client would take them to be about this server. */
const leaderServerCodes = new Set(["node_passive", "shutdown_draining"]);

/** Returns the actual outcome, even if it is not the requested one. @throws tc_not_leader */
export async function forward(
  island: LeaderAccess,
  leader: string,
  request: Omit<DecisionRequest, "trigger">,
): Promise<TxnStatus> {
  const { txnId, state, expiresAtMs = 0, participants: named = [], caller } = request;
  const { peers, fanOut } = island.options;
  // An empty hash means "this island", which the leader would take for its own.
  const participants = named.map(({ namespace, key, backendHash, staged }) => {
    return { namespace, key, backendHash: backendHash || island.backendHash, staged };
  });
  const clusterId = island.config?.clusterId;
  const onBehalfOf = caller?.rights?.();
  const expiresAtUnix = toSeconds(expiresAtMs);
  const sent = { txnId, state, participants, expiresAtUnix, clusterId, onBehalfOf, forwarded: "1" };
  const timeoutMs = fanOut.timeoutMs + (state === "pending" ? 0 : fanOutMsMax(fanOut));
  try {
    const call = { timeoutMs, signal: island.ended };
    const response = await peers.call(leader, txnCalls.decide, sent, call);
    const deadline = response.expiresAtUnix;
    return { state: response.state, expiresAtMs: deadline && deadline * 1000 };
  } catch (error) {
    const isResponse = error instanceof LockdApiError && !leaderServerCodes.has(error.code);
    if (!isResponse) throw notLeader(leader, error);
    if (state === "pending" || error.code !== "txn_fanout_failed") throw error;
    return { state, error };
  }
}

/** Milliseconds by which a leader's response may follow the end of its wait for the fan-out. */
const responseSlackMs = 300;

/**
 * As `forward`, but undefined if the leader does not get the request decided: this island is then
 * to coordinate. The forwarded request may still take effect, as that of one more proposer.
 * `learned` reads the outcome that has reached this island.
 */
export async function tryLeader(
  island: LeaderAccess,
  leader: string,
  request: Omit<DecisionRequest, "trigger"> & Partial<Pick<DecisionRequest, "trigger">>,
  learned?: () => Promise<Outcome | undefined>,
): Promise<TxnStatus | undefined> {
  const { detector, options } = island;
  const isForClient = request.trigger === "client" || request.trigger === "manual";
  const { clientWaitMs = Infinity } = options.fanOut;
  let early: TxnStatus | undefined;
  let learnedAfterMs: number | undefined;
  // A leader that has decided is waiting for the participants, which matter only to a client.
  const verdict = async (waitedMs: number) => {
    const state = await learned?.();
    if (state === undefined) return undefined;
    learnedAfterMs ??= waitedMs;
    if (isForClient && waitedMs - learnedAfterMs < clientWaitMs + responseSlackMs) return "wait";
    const reason = `${leader}: the leader has not confirmed it`;
    early = isForClient ? { state, error: notEverywhere(request.txnId, state, reason) } : { state };
    return "give up";
  };
  try {
    return (await detector.waitFor(leader, forward(island, leader, request), verdict)) ?? early;
  } catch (error) {
    if (!(error instanceof LockdApiError)) throw error;
    if (error.code !== "tc_not_leader" && error.status < 500) throw error;
    if (error.code === "tc_not_leader" && error.outcomeUnknown) detector.reportSilent(leader);
    return undefined;
  }
}

/** Transactions for which this island remembers what it has enlisted. */
const confirmationsMax = 100_000;

/** This island's participants of a transaction, and the client that adds to them. */
type EnlistRequest = Pick<TxnRecord, "txnId" | "participants" | "expiresAtMs"> &
  Pick<DecisionRequest, "caller">;

/** What the leader of one term has confirmed. */
interface Confirmation {
  readonly term: number;
  readonly expiresAtMs: number;
  /** The values of `permissionOf` that the leader has allowed. */
  readonly permissions: Set<string>;
}

/** The leader is asked again for each further certificate, and for each further namespace. */
function permissionOf({ caller, participants }: EnlistRequest): string {
  return caller === undefined ? "" : JSON.stringify([caller.identity, rightsFor(participants)]);
}

/** Thrown to abandon a write batch that must wait until this island has enlisted. */
class NotEnlisted {
  readonly request: EnlistRequest;

  constructor(request: EnlistRequest) {
    this.request = request;
  }
}

interface EnlisterDependencies extends Pick<TxnServices, "meter"> {
  readonly island: () => LeaderAccess | undefined;
  readonly paxos: Pick<PaxosDecider, "inquire">;
}

/**
 * Tells the leader that this island takes part in a distributed transaction. That happens before
 * anything is staged, so a call that the leader refuses leaves nothing behind. Only the leader
 * knows the participants on all islands, so it also checks the caller's rights. Without the leader,
 * this island makes both checks itself.
 */
export class Enlister {
  readonly #deps: EnlisterDependencies;
  readonly #confirmations = new Map<string, Confirmation>();

  constructor(deps: EnlisterDependencies) {
    this.#deps = deps;
  }

  /** Runs a change. If it fails `requireEnlisted`, enlists and runs the change again. */
  run<Result>(change: () => Promise<Result>): Promise<Result> {
    if (this.#deps.island() === undefined) return change();
    return change().catch(async (error: unknown) => {
      if (!(error instanceof NotEnlisted)) throw error;
      await this.enlist(error.request);
      return this.run(change);
    });
  }

  /** For a change that adds participants, inside `run`. @throws tc_unavailable */
  requireEnlisted(request: EnlistRequest): void {
    const island = this.#deps.island();
    if (island === undefined) return;
    const { term, leader, isLeaderless } = routeOf(island);
    if (leader === undefined && !isLeaderless) return;
    const confirmed = this.#confirmations.get(request.txnId);
    const isAllowed = confirmed?.term === term && confirmed.permissions.has(permissionOf(request));
    if (!isAllowed) throw new NotEnlisted(request);
  }

  /** Sends a later deadline to the leader in the background: a renewal never waits for that. */
  extendLater({ txnId, participants, expiresAtMs }: EnlistRequest): void {
    const confirmed = this.#confirmations.get(txnId);
    if (confirmed !== undefined && confirmed.expiresAtMs >= expiresAtMs) return;
    const island = this.#deps.island();
    // The in-doubt resolver enlists all transactions again when a leader is back.
    if (island !== undefined && isLeaderless(island)) return;
    this.enlist({ txnId, participants, expiresAtMs }).catch((error: unknown) => {
      this.#deps.meter.log("warn", "txn.enlist.failed", { txn_id: txnId, error: String(error) });
    });
  }

  /** Does nothing on the leader itself. @throws as `checkJoin` */
  async enlist(request: EnlistRequest): Promise<void> {
    const { txnId, participants, expiresAtMs, caller } = request;
    const island = this.#deps.island();
    if (island === undefined) return;
    const { term, leader, isLeaderless } = routeOf(island);
    if (leader === undefined && !isLeaderless) return;
    const pending = { txnId, participants, expiresAtMs, caller, state: "pending" } as const;
    const status = leader === undefined ? undefined : await tryLeader(island, leader, pending);
    if (status === undefined) await this.checkJoin(island, request);
    if (this.#confirmations.size >= confirmationsMax) this.#confirmations.clear();
    const before = this.#confirmations.get(txnId);
    const permissions = before?.term === term ? before.permissions : new Set<string>();
    permissions.add(permissionOf(request));
    this.#confirmations.set(txnId, { term, expiresAtMs, permissions });
  }

  /**
   * Takes the place of enlisting: a majority of the voters must know no outcome.
   * @throws txn_conflict, tc_unavailable, namespace_forbidden
   */
  async checkJoin(island: LeaderAccess, request: Pick<EnlistRequest, "txnId" | "caller">) {
    const { txnId, caller } = request;
    const [outcome] = await Promise.all([
      this.#deps.paxos.inquire(txnId),
      caller && remoteParts(island, request),
    ]);
    if (outcome !== undefined) throw conflict(txnId, outcome);
  }

  forget(txnId: string): void {
    this.#confirmations.delete(txnId);
  }
}
