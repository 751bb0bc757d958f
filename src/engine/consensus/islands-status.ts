/** Builds the status of the cluster (`lockd tc list`) from this server's last polls. */

import type * as api from "../../api/islands.ts";
import { toSeconds } from "../time/seconds.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory, PeerStatus } from "./directory.ts";
import type { Proposer } from "./proposer.ts";
import { isAlone } from "./voters.ts";

interface Dependencies
  extends Pick<IslandServices, "node" | "backendHash" | "acceptorState" | "retentionMs"> {
  readonly directory: Directory;
  readonly proposer: Pick<Proposer, "lagOf">;
}

export function islandsStatus(deps: Dependencies): api.IslandsStatus {
  const { node, directory, proposer, backendHash: own } = deps;
  const { config, joinsFrom, votesFrom } = deps.acceptorState();
  const leader = node.liveLeader();
  const reachable = [...directory.islands].filter(([, seen]) => seen.isReachable);
  const hashes = new Set([...(config?.islands ?? []), ...reachable.map(([hash]) => hash)]);
  const islands = [...hashes].map((backendHash): api.IslandSighting => {
    const seen = directory.islands.get(backendHash);
    const voter = config?.voters.find((one) => one.backendHash === backendHash);
    const { open = 0, inDoubt = 0 } = seen?.report ?? {};
    const [endpoint] = directory.endpointsOf(backendHash);
    const lag = proposer.lagOf(backendHash);
    return { backendHash, endpoint, ...sightingOf(config, voter, seen), open, inDoubt, lag };
  });
  const witnesses = (config?.voters ?? []).flatMap((voter): api.WitnessSighting[] => {
    const { store } = voter;
    if (!store) return [];
    const silentTo = reachable
      .filter(([hash, { report }]) => hash !== own && report.silentWitnesses?.includes(store))
      .map(([hash]) => hash);
    const seen = sightingOf(config, voter, directory.statusOf(voter));
    return [{ store, ...seen, ...(silentTo.length > 0 ? { silentTo } : {}) }];
  });
  return {
    backendHash: own,
    selfEndpoint: node.self,
    ...{ config, joinsFrom, votesFrom },
    leaderEndpoint: leader?.endpoint,
    term: leader?.term,
    leaderExpiresAtMs: leader?.expiresAtMs,
    members: node.liveMembers(),
    awaited: directory.awaited,
    retentionSeconds: toSeconds(deps.retentionMs),
    islands,
    witnesses,
  };
}

function sightingOf(
  config: api.VoterConfig | undefined,
  voter: api.Voter | undefined,
  seen: PeerStatus | undefined,
): api.VoterSighting {
  return {
    role: roleOf(config, voter, seen?.report),
    reachable: seen?.isReachable ?? false,
    seenAtMs: seen?.seenAtMs,
    epoch: seen?.report.config?.epoch ?? 0,
  };
}

function roleOf(
  config: api.VoterConfig | undefined,
  voter: api.Voter | undefined,
  seen: api.StoreStanding | undefined,
): api.IslandRole {
  if (seen === undefined) return voter === undefined ? "member" : "voter";
  if (seen.config === undefined || seen.config.clusterId !== config?.clusterId) {
    const isFree = [seen.config, config].some((one) => one === undefined || isAlone(one));
    return isFree ? "joining" : "foreign";
  }
  if (voter === undefined) return "member";
  const hasBegun = seen.storeId === voter.storeId && seen.votedEpoch >= config.epoch;
  return hasBegun ? "voter" : "catching up";
}
