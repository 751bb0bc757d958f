/** `client.tc`: the calls on the cluster of islands. */
import type * as cluster from "../../../api/cluster.ts";
import type * as islands from "../../../api/islands.ts";
import { withoutNulls } from "../../../client/arguments/copies.ts";
import { transportOptions } from "../../../client/calls/call-options.ts";
import type { Call } from "../../../client/calls/call-types.ts";
import type { ClientBase } from "../../../client/calls/client-base.ts";

/**
 * The cluster of islands, for operators' tools and resource managers. Times are Unix milliseconds.
 * All calls but `islands` need a certificate that is trusted to coordinate. Those that change the
 * cluster's members or the registry need a server's certificate.
 */
export interface TcApi {
  /** The islands, voters and leader as the server sees them. */
  islands(o?: Call): Promise<islands.IslandsStatus>;
  /** Names the voters: an odd number of islands and witnesses. Ask the leader. */
  vote(r: islands.VotersRequest, o?: Call): Promise<islands.ConfigResult>;
  leader(o?: Call): Promise<cluster.LeaderInfo>;
  leaseAcquire(r: cluster.LeaderLeaseRequest, o?: Call): Promise<cluster.LeaderGrant>;
  leaseRenew(r: cluster.LeaderRenewRequest, o?: Call): Promise<cluster.LeaderGrant>;
  leaseRelease(r: cluster.LeaderReleaseRequest, o?: Call): Promise<{ released: true }>;
  clusterAnnounce(r: { selfEndpoint: string }, o?: Call): Promise<cluster.AnnounceResult>;
  clusterLeave(o?: Call): Promise<cluster.Members>;
  clusterList(o?: Call): Promise<cluster.MemberList>;
  rmRegister(r: ResourceManager, o?: Call): Promise<cluster.Backend>;
  rmUnregister(r: ResourceManager, o?: Call): Promise<cluster.Backend>;
  rmList(o?: Call): Promise<cluster.Registry>;
}

interface ResourceManager {
  backendHash: string;
  endpoint: string;
}

export function tcCalls(client: ClientBase): TcApi {
  const { lockd } = client;
  const call = (o: Call | undefined) => transportOptions(client, withoutNulls(o ?? undefined));
  return {
    islands: async (o) => await lockd.islands.status({}, call(o)),
    vote: async (r, o) => await lockd.islands.nameVoters(r, call(o)),
    leader: async (o) => await lockd.cluster.leader({}, call(o)),
    leaseAcquire: async (r, o) => await lockd.cluster.acquireLead(r, call(o)),
    leaseRenew: async (r, o) => await lockd.cluster.renewLead(r, call(o)),
    leaseRelease: async (r, o) => await lockd.cluster.releaseLead(r, call(o)),
    clusterAnnounce: async (r, o) => await lockd.cluster.announce(r, call(o)),
    clusterLeave: async (o) => await lockd.cluster.leave({}, call(o)),
    clusterList: async (o) => await lockd.cluster.members({}, call(o)),
    rmRegister: async (r, o) => await lockd.cluster.register(r, call(o)),
    rmUnregister: async (r, o) => await lockd.cluster.unregister(r, call(o)),
    rmList: async (o) => await lockd.cluster.registry({}, call(o)),
  };
}
