/** An operator's work on a cluster: reading its status, calling its leader, joining an island. */

import { failure, LockdApiError, LockdTransportError } from "../../../api/errors.ts";
import type { IslandsStatus } from "../../../api/islands.ts";
import type { Lockd, LockdCall } from "../../../api/lockd.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../../../client/retry/retry.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { describeFailure } from "../../../platform/text.ts";
import { duplicateRefusal } from "../api/duplicate-advice.ts";
import { isClustered, islandProblems } from "../api/island-health.ts";

/**
 * The status of the cluster. A standby refuses that call, as does any server if the certificate has
 * no claims; the status is then assembled from the member list and the leader.
 */
export async function statusOf(lockd: Lockd, call?: LockdCall): Promise<IslandsStatus> {
  try {
    return await lockd.islands.status({}, call);
  } catch (error) {
    const { code } = describeFailure(error);
    if (code !== "node_passive" && code !== "namespace_forbidden") throw error;
    // An ordinary client may not list the members, and learns more from the first refusal.
    const { endpoints: members, ...seen } = await lockd.cluster
      .members({}, call)
      .catch((second) => {
        throw describeFailure(second).code === "tc_forbidden" ? error : second;
      });
    const leader = members.length === 0 ? undefined : await lockd.cluster.leader({}, call);
    const { leaderEndpoint, term, expiresAtMs: leaderExpiresAtMs } = leader ?? {};
    // Neither response identifies the server, so its hash and endpoint are left empty.
    const whose = { backendHash: "", selfEndpoint: members.length === 0 ? undefined : "" };
    return { ...seen, ...whose, members, leaderEndpoint, term, leaderExpiresAtMs };
  }
}

/** @throws tc_not_configured for a server that takes no part in any cluster */
export function checkIsIsland({ selfEndpoint }: IslandsStatus, who = "this server"): void {
  if (selfEndpoint !== undefined) return;
  throw failure("tc_not_configured", `${who} runs without --self, and belongs to no cluster`);
}

/**
 * Rethrows the error. A server without `--self` also returns `tc_unavailable`; that becomes
 * `tc_not_configured`, because no retry can help.
 */
export async function explainUnavailable(lockd: Lockd, error: unknown): Promise<never> {
  const isUnavailable = describeFailure(error).code === "tc_unavailable";
  const status = isUnavailable ? await statusOf(lockd).catch(() => undefined) : undefined;
  if (status !== undefined) checkIsIsland(status);
  throw error;
}

/** Interval of the polls for a leader and for a joining island. */
const pollMs = 250;

function leaderNamedBy(error: unknown): string | undefined {
  const isRefusal = error instanceof LockdApiError && error.code === "tc_not_leader";
  return isRefusal ? error.leaderEndpoint : undefined;
}

export interface WaitOptions {
  readonly clock: ClientClock;
  readonly waitMs: number;
  readonly signal: AbortSignal;
}

interface LeaderOptions extends WaitOptions {
  /** Opens a client for the leader's endpoint; it is closed after the attempt. */
  readonly connect: (endpoint: string) => Promise<Lockd>;
  /** Called before each pause, with the leader that does not respond, or none in an election. */
  readonly onWait: (silentLeader: string | undefined) => void;
}

/** Runs `change` on the leader, and retries while there is none or it does not respond. */
export function callLeader<Result>(
  server: Lockd,
  change: (lockd: Lockd) => Promise<Result>,
  { clock, waitMs, signal, connect, onWait }: LeaderOptions,
): Promise<Result> {
  const endMs = clock.monotonicMs() + waitMs;
  let leader: string | undefined;
  const attempt = (): Promise<Result> =>
    change(server).catch(async (error: unknown) => {
      leader = leaderNamedBy(error);
      if (leader === undefined) throw error;
      const lockd = await connect(leader);
      return await change(lockd).finally(() => lockd.close());
    });
  const policy: RetryPolicy = async (error) => {
    const isSilent = leader !== undefined && error instanceof LockdTransportError && !error.fatal;
    const isElecting =
      leaderNamedBy(error) !== undefined ||
      (describeFailure(error).code === "tc_unavailable" &&
        (await statusOf(server)).leaderEndpoint === undefined);
    if ((!isSilent && !isElecting) || clock.monotonicMs() + pollMs > endMs) return giveUp(error);
    onWait(isSilent ? leader : undefined);
    return retryAfter(pollMs);
  };
  return retry(attempt, { clock, signal, policy });
}

/** For an island that has left for good, and whose certificates are therefore revoked. */
export const rejoinAdvice =
  "to join again, get a token from lockd tc invite where ca.pem is, stop this island's server, " +
  "and run lockd tc join TOKEN";

interface JoinOptions extends WaitOptions {
  /** The endpoint of the joining server. */
  readonly self: string;
  /** Replaces the backend hashes in a message by the user's names for those islands. */
  readonly withNames: (text: string, status: IslandsStatus) => Promise<string>;
}

/**
 * Announces the server `own` to the server `other`, and resolves when both are in one cluster.
 * @throws tc_not_joined, with the reason
 */
export async function joinCluster(own: Lockd, other: Lockd, options: JoinOptions) {
  const { self, clock, waitMs, signal } = options;
  const before = await checkSelf(own, self);
  const theirs = await statusOf(other).catch((error: unknown) => explainDistrust(error, before));
  checkIsIsland(theirs, "the other server");
  if (before.left === "island" && theirs.selfEndpoint === self) {
    const valid = "if its certificates were not revoked, --endpoint with another island is enough";
    throw new UsageError(`this island has left its cluster; ${rejoinAdvice}; ${valid}`);
  }
  // Once announced, the servers of two clusters would elect one leader.
  if (!isSameCluster(before, theirs) && isClustered(before) && isClustered(theirs)) {
    const why = "each already has other islands or a witness, and clusters never merge";
    throw failure("tc_not_joined", `${self} was not announced: ${why}`);
  }
  const refuseDuplicate = (status: IslandsStatus): void => {
    const why = duplicateRefusal(status, { ...before, endpoint: self });
    if (why !== undefined) throw failure("tc_not_joined", `${self} cannot join: ${why}`);
  };
  if (!isSameCluster(before, theirs)) refuseDuplicate(theirs);
  const request = { selfEndpoint: self };
  // A server that has left the cluster stays out until it gets the announcement itself. That call
  // may fail, because a server need not trust its own CA.
  await own.cluster.announce(request, { signal }).catch(() => {});
  await other.cluster.announce(request, { signal });
  const endMs = clock.monotonicMs() + waitMs;
  const notYet = new Error("the island is still joining");
  const poll = async () => {
    const [status, ours] = await Promise.all([statusOf(other), statusOf(own)]);
    if (!isSameCluster(status, ours)) refuseDuplicate(status);
    const island = status.islands.find(
      (one) => one.backendHash === before.backendHash || one.endpoint === self,
    );
    const hasJoined = island?.reachable && island.role !== "joining" && isSameCluster(status, ours);
    const isMutual = status.members.every((one) => ours.members.includes(one));
    const isLate = clock.monotonicMs() + pollMs > endMs;
    if (hasJoined && (isMutual || isLate)) return { status, island };
    if (!isLate) throw notYet;
    const why = await whyNotJoined(status, ours, options);
    throw failure("tc_not_joined", `${self} is announced, but has not joined: ${why}`);
  };
  const policy: RetryPolicy = (error) => (error === notYet ? retryAfter(pollMs) : giveUp(error));
  return await retry(poll, { clock, signal, policy });
}

/** A standby does not know its cluster id, so it counts as being in the same cluster. */
function isSameCluster(one: IslandsStatus, other: IslandsStatus): boolean {
  const isUnknown = [one, other].some(({ selfEndpoint, config }) => selfEndpoint === "" && !config);
  return isUnknown || one.config?.clusterId === other.config?.clusterId;
}

function explainDistrust(error: unknown, { left, islands }: IslandsStatus): never {
  const { code, detail } = describeFailure(error);
  if (code !== "tls_fatal") throw error;
  const way = "on each side: lockd tc trust add with the other's lockd tc ca-export";
  const trust = `islands with different CAs must trust each other; ${way}`;
  const revoked = `an island that was made to leave has revoked certificates; ${rejoinAdvice}`;
  if (left === "island") throw failure("tc_not_joined", `${revoked} (${detail})`, { cause: error });
  const text = `${detail}; ${trust}${islands.some(({ refuses }) => refuses) ? `; ${revoked}` : ""}`;
  throw new LockdTransportError(code, text, { cause: error });
}

/**
 * Checks that the joining server runs under this URL, because an absent member would hold up
 * elections.
 */
async function checkSelf(own: Lockd, self: string): Promise<IslandsStatus> {
  const status = await statusOf(own).catch((error: unknown) => {
    const { detail } = describeFailure(error);
    throw failure("tc_not_joined", `the server that is to join does not respond: ${detail}`);
  });
  checkIsIsland(status, self);
  if (status.selfEndpoint === self || status.selfEndpoint === "") return status;
  throw new UsageError(`the server at ${self} calls itself ${status.selfEndpoint}; use that URL`);
}

/** `status` is the view of the server that got the announcement, `ours` that of the newcomer. */
async function whyNotJoined(
  status: IslandsStatus,
  ours: IslandsStatus,
  { self, withNames }: JoinOptions,
): Promise<string> {
  const other = status.selfEndpoint || "the other server";
  const island = status.islands.find(({ endpoint }) => endpoint === self);
  if (island?.role === "foreign") return "it is of another cluster, and clusters do not merge";
  if (!status.members.includes(self)) {
    return `${other} has the same server bundle; each server needs its own`;
  }
  const expected = status.selfEndpoint ? [status.selfEndpoint] : status.members;
  if (!expected.every((one) => ours.members.includes(one))) {
    return (
      `${other} does not reach it, or is not trusted by it: run lockd tc trust add on the ` +
      "joining side; a server that was refused tries again after a pause"
    );
  }
  if (island?.reachable !== true) {
    return `${other} cannot ask it; each server needs a TC client bundle (lockd auth new tcclient)`;
  }
  const problem = islandProblems(status).find(({ blocks }) => blocks);
  if (problem !== undefined) return await withNames(`${problem.text}; ${problem.fix}`, status);
  return "it is not admitted yet; see tc.*.waiting in the servers' logs";
}
