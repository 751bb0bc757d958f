/** Makes a running server known to another, and follows its island into the cluster. */
import { failure, LockdTransportError } from "../../api/errors.ts";
import { hasCompany, islandProblems } from "../../api/island-health.ts";
import type { IslandsStatus } from "../../api/islands.ts";
import type { Lockd } from "../../api/lockd.ts";
import { UsageError } from "../../api/usage-error.ts";
import { describeFailure } from "../../platform/text.ts";
import { serverPlaces } from "../auth/bundle-places.ts";
import { connect } from "../connection/connect.ts";
import type { ConnectInput } from "../connection/mode.ts";
import { Flags, type Given, serverBundleFlag } from "../flags.ts";
import { pauseOrAbort } from "../pause.ts";
import { checkIsIsland, clusterFlags, pollMs, statusOf } from "./cluster-command.ts";
import { IslandNames } from "./island-names.ts";
import { endpointInput, inputAt, serverInput } from "./reach.ts";

export const announceFlags = {
  self: Flags.string({ description: "the server that joins; default its self setting" }),
  "server-bundle": serverBundleFlag,
  ...clusterFlags,
};

export interface Announcement {
  readonly self: string;
  /** Connects to the server that is told. */
  readonly input: ConnectInput;
}

/** @throws UsageError */
export async function announcement(
  given: ConnectInput,
  flags: Given<typeof announceFlags>,
): Promise<Announcement> {
  const text = flags.self ?? (await serverPlaces(given.flags, given.env)).self();
  if (text === undefined) throw new UsageError("--self is required: the URL of the joining server");
  const self = endpointInput(text, "--self");
  const input = await serverInput(given, flags);
  if (input.flags["disable-mtls"] === true && input.flags.server !== self) {
    throw new UsageError("joining another server needs mutual TLS; leave out --disable-mtls");
  }
  return { self, input };
}

/** Resolves when both are of one cluster. @throws tc_not_joined, with the reason */
export async function join(
  { self, input }: Announcement,
  other: Lockd,
  { waitMs, signal }: { readonly waitMs: number; readonly signal: AbortSignal },
) {
  const { lockd: own } = await connect(inputAt(input, [self]));
  try {
    const before = await checkedSelf(own, self);
    const { backendHash } = before;
    const theirs = await statusOf(other).catch(explainDistrust);
    checkIsIsland(theirs, "the other server");
    // Once announced, the servers of two clusters would elect one leader.
    if (!isSameCluster(before, theirs) && hasCompany(before) && hasCompany(theirs)) {
      const why = "each already has other islands or a witness, and clusters never merge";
      throw failure("tc_not_joined", `${self} was not announced: ${why}`);
    }
    const request = { selfEndpoint: self };
    // One that has left stays out until it hears this itself; it need not trust its own CA.
    await own.cluster.announce(request, { signal }).catch(() => {});
    await other.cluster.announce(request, { signal });
    const endMs = performance.now() + waitMs;
    for (;;) {
      const [status, ours] = await Promise.all([statusOf(other), statusOf(own)]);
      const island = status.islands.find(
        (one) => one.backendHash === backendHash || one.endpoint === self,
      );
      const isOver = island?.reachable && island.role !== "joining" && isSameCluster(status, ours);
      const isMutual = status.members.every((one) => ours.members.includes(one));
      const isLate = performance.now() + pollMs > endMs;
      if (isOver && (isMutual || isLate)) return { status, island };
      if (isLate) {
        const why = whyNot(self, { status, ours }, await IslandNames.of(input, { status }));
        throw failure("tc_not_joined", `${self} is announced, but has not come over: ${why}`);
      }
      if (!(await pauseOrAbort(pollMs, signal))) throw signal.reason;
    }
  } finally {
    await own.close();
  }
}

/** A standby does not know its cluster, and is given the benefit of the doubt. */
function isSameCluster(one: IslandsStatus, other: IslandsStatus): boolean {
  const isUnknown = [one, other].some(({ selfEndpoint, config }) => selfEndpoint === "" && !config);
  return isUnknown || one.config?.clusterId === other.config?.clusterId;
}

function explainDistrust(error: unknown): never {
  const { code, detail } = describeFailure(error);
  if (code !== "tls_fatal") throw error;
  const way = "on each side: lockd tc trust add with the other's lockd tc ca-export, then SIGHUP";
  const text = `${detail}; islands with different CAs must trust each other; ${way}`;
  throw new LockdTransportError(code, text, { cause: error });
}

/** A member that is not there would hold up elections, so nothing is announced on trust. */
async function checkedSelf(own: Lockd, self: string): Promise<IslandsStatus> {
  const status = await statusOf(own).catch((error: unknown) => {
    const { detail } = describeFailure(error);
    throw failure("tc_not_joined", `the server that is to join does not answer: ${detail}`);
  });
  checkIsIsland(status, self);
  if (status.selfEndpoint === self || status.selfEndpoint === "") return status;
  throw new UsageError(`the server at ${self} calls itself ${status.selfEndpoint}; use that URL`);
}

/** @param seen `status` is the view of the server that was told, `ours` that of the newcomer */
function whyNot(
  self: string,
  { status, ours }: { readonly status: IslandsStatus; readonly ours: IslandsStatus },
  names: IslandNames,
): string {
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
      "joining side and send SIGHUP; a server that was refused tries again after a pause"
    );
  }
  if (island?.reachable !== true) {
    return `${other} cannot ask it; each server needs a TC client bundle (lockd auth new tcclient)`;
  }
  const trouble = islandProblems(status).find(({ blocks }) => blocks);
  if (trouble !== undefined) return names.inText(`${trouble.text}; ${trouble.fix}`);
  return "it is not admitted yet; see tc.*.waiting in the servers' logs";
}
