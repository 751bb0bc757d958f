/** Builds the status of the cluster (`lockd tc list`) from this server's last polls. */
import type * as api from "../../api/islands.ts";
import type { Directory, Sighting } from "./directory.ts";
import type { IslandParts } from "./island-parts.ts";
import type { Proposer } from "./proposer.ts";
import { isAlone } from "./voters.ts";

export function islandsStatus(
  parts: IslandParts,
  { directory, proposer }: { readonly directory: Directory; readonly proposer: Proposer },
): api.IslandsStatus {
  const { node, backendHash: own } = parts;
  const { config, joinsFrom, votesFrom } = parts.standing();
  const leader = node.liveLeader();
  const answering = [...directory.islands].filter(([, seen]) => seen.isReachable);
  const hashes = new Set([...(config?.islands ?? []), ...answering.map(([hash]) => hash)]);
  const islands = [...hashes].map((backendHash): api.IslandSighting => {
    const seen = directory.islands.get(backendHash);
    const voter = config?.voters.find((one) => one.backendHash === backendHash);
    const { open = 0, inDoubt = 0 } = seen?.standing ?? {};
    const [endpoint] = directory.endpointsOf(backendHash);
    const lag = proposer.lagOf(backendHash);
    return { backendHash, endpoint, ...sightingOf(config, voter, seen), open, inDoubt, lag };
  });
  const witnesses = (config?.voters ?? []).flatMap((voter): api.WitnessSighting[] => {
    const { store } = voter;
    if (!store) return [];
    const silentTo = answering
      .filter(([hash, { standing }]) => hash !== own && standing.silentWitnesses?.includes(store))
      .map(([hash]) => hash);
    const seen = sightingOf(config, voter, directory.sighting(voter));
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
    retentionSeconds: parts.retentionSeconds,
    islands,
    witnesses,
  };
}

function sightingOf(
  config: api.VoterConfig | undefined,
  voter: api.Voter | undefined,
  seen: Sighting | undefined,
): api.VoterSighting {
  return {
    role: roleOf(config, voter, seen?.standing),
    reachable: seen?.isReachable ?? false,
    seenAtMs: seen?.seenAtMs,
    epoch: seen?.standing.config?.epoch ?? 0,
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
