/** `client.tc`: the calls on the cluster of islands. */
import type * as cluster from "../../../api/cluster.ts";
import type * as islands from "../../../api/islands.ts";
import { checkArguments } from "../../../client/arguments/argument-checks.ts";
import { withoutNulls } from "../../../client/arguments/copies.ts";
import type { Call } from "../../../client/calls/call-types.ts";
import type { ClientBase } from "../../../client/calls/client-base.ts";
import { callParameter } from "../../../client/calls/signatures.ts";

/**
 * The cluster of islands, for operators' tools and resource managers. Times are Unix milliseconds.
 * All calls but `islands` need a certificate that is trusted to coordinate. Those that change the
 * cluster's members or the registry need a server's certificate.
 */
export interface TcApi {
  /** The islands, voters and leader as the server sees them. */
  islands(options?: Call): Promise<islands.IslandsStatus>;
  /** Names the voters: an odd number of islands and witnesses. Ask the leader. */
  vote(request: islands.VotersRequest, options?: Call): Promise<islands.ConfigResult>;
  leader(options?: Call): Promise<cluster.LeaderInfo>;
  leaseAcquire(request: cluster.LeaderLeaseRequest, options?: Call): Promise<cluster.LeaderGrant>;
  leaseRenew(request: cluster.LeaderRenewRequest, options?: Call): Promise<cluster.LeaderGrant>;
  leaseRelease(request: cluster.LeaderReleaseRequest, options?: Call): Promise<{ released: true }>;
  clusterAnnounce(
    request: { selfEndpoint: string },
    options?: Call,
  ): Promise<cluster.AnnounceResult>;
  clusterLeave(options?: Call): Promise<cluster.Members>;
  clusterList(options?: Call): Promise<cluster.MemberList>;
  rmRegister(manager: ResourceManager, options?: Call): Promise<cluster.Backend>;
  rmUnregister(manager: ResourceManager, options?: Call): Promise<cluster.Backend>;
  rmList(options?: Call): Promise<cluster.Registry>;
}

interface ResourceManager {
  backendHash: string;
  endpoint: string;
}

export function tcCalls(client: ClientBase): TcApi {
  const { lockd } = client;
  const call = (options: Call | undefined) => {
    checkArguments("tc", [callParameter], [options]);
    return client.transportOptions(withoutNulls(options ?? undefined));
  };
  return {
    islands: async (options) => await lockd.islands.status({}, call(options)),
    vote: async (request, options) => await lockd.islands.nameVoters(request, call(options)),
    leader: async (options) => await lockd.cluster.leader({}, call(options)),
    leaseAcquire: async (request, options) =>
      await lockd.cluster.acquireLead(request, call(options)),
    leaseRenew: async (request, options) => await lockd.cluster.renewLead(request, call(options)),
    leaseRelease: async (request, options) =>
      await lockd.cluster.releaseLead(request, call(options)),
    clusterAnnounce: async (request, options) =>
      await lockd.cluster.announce(request, call(options)),
    clusterLeave: async (options) => await lockd.cluster.leave({}, call(options)),
    clusterList: async (options) => await lockd.cluster.members({}, call(options)),
    rmRegister: async (request, options) => await lockd.cluster.register(request, call(options)),
    rmUnregister: async (request, options) =>
      await lockd.cluster.unregister(request, call(options)),
    rmList: async (options) => await lockd.cluster.registry({}, call(options)),
  };
}
