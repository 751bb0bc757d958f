/** The cluster and island calls of an engine that is not run by a server with `--self`. */
import type { Cluster } from "../../../../api/cluster.ts";
import type { Islands } from "../../../../api/islands.ts";
import { notAnIsland } from "./errors.ts";
import type { VoteRecords } from "./vote-records.ts";

const refuse = (): Promise<never> => Promise.reject(notAnIsland());

const nobody = {
  config: undefined,
  joinsFrom: undefined,
  votesFrom: undefined,
  islands: [],
  witnesses: [],
};

export const noCluster: Cluster = {
  members: async () => ({ endpoints: [], updatedAtMs: undefined, ...nobody }),
  registry: async () => ({ backends: [], updatedAtMs: undefined }),
  announce: refuse,
  leave: refuse,
  leader: refuse,
  register: refuse,
  unregister: refuse,
  acquireLead: refuse,
  renewLead: refuse,
  releaseLead: refuse,
  revoke: refuse,
};

export function noIslands(backendHash: string, votes: VoteRecords): Islands {
  return {
    async status() {
      const { config, joinsFrom, votesFrom } = (await votes.read()) ?? {};
      const noLeader = { leaderEndpoint: undefined, term: undefined, leaderExpiresAtMs: undefined };
      const own = {
        backendHash,
        selfEndpoint: undefined,
        members: [],
        config,
        joinsFrom,
        votesFrom,
      };
      return { ...nobody, ...noLeader, ...own };
    },
    vote: refuse,
    book: refuse,
    standing: refuse,
    admit: refuse,
    close: refuse,
    nameVoters: refuse,
    remove: refuse,
    recover: refuse,
    depart: refuse,
    recordDeparture: refuse,
  };
}
