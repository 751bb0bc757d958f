/** The reconciler's steps that give a new cluster its first voter configuration. */
import type * as api from "../../../../api/islands.ts";
import { abandonBootstrap, applyConfig } from "./acceptor-state.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory, Poll } from "./directory.ts";
import { bootstrapConfig, bootstrapProgress, isAmong } from "./voters.ts";

interface Dependencies
  extends Pick<IslandServices, "node" | "acceptor" | "acceptorState" | "random" | "log"> {
  readonly directory: Directory;
}

/** Founds the cluster if it is this island's turn; true if it did. */
export async function bootstrap(
  deps: Dependencies,
  { islands: all, responded }: Poll,
): Promise<boolean> {
  const { node, acceptor, directory } = deps;
  // The poll leaves out a duplicate of this store, so each would found a cluster of its own.
  if (directory.duplicates.conflicting.length > 0) return false;
  const islands = all
    .filter(({ config }) => !config || !directory.isUnlistedSingle(config))
    .sort((one, other) => Number(one.onlyJoins ?? false) - Number(other.onlyJoins ?? false));
  const isOneMissing = node.join.some((endpoint) => !responded.has(endpoint));
  const isFirst = islands[0]?.endpoint === node.self && islands[0].onlyJoins !== true;
  if (isOneMissing || !isFirst || islands.some(({ config }) => config)) return false;
  const config = bootstrapConfig(
    islands.map(({ storeId, backendHash }) => ({ storeId, backendHash })),
  );
  await acceptor.change(undefined, (now) => applyConfig(now, config));
  deps.log("info", "tc.voters.founded", {
    islands: islands.length,
    voters: config.voters.length,
  });
  return true;
}

/**
 * Abandons a bootstrap that cannot complete: it needs all its voters, and one of them has been
 * emptied or has joined a rival bootstrap. True if it was abandoned.
 */
export async function abandonLostBootstrap(
  deps: Dependencies,
  config: api.VoterConfig,
): Promise<boolean> {
  const { acceptor, random, acceptorState, log } = deps;
  if (config.epoch > 1) return false;
  // A store that was moved since is no longer among the voters. It needs a rival cluster as proof
  // that no voter has started.
  const hasRival = config.voters.some((voter) => {
    const { clusterId } = deps.directory.liveReport(voter)?.config ?? config;
    return clusterId !== config.clusterId;
  });
  if (!hasRival && !isAmong(config.voters, acceptorState())) return false;
  const progress = config.voters.map((voter) => {
    const seen = deps.directory.statusOf(voter);
    return seen?.isReachable === true ? bootstrapProgress(config, voter, seen.report) : "unknown";
  });
  if (!progress.includes("lost") || progress.includes("unknown") || progress.includes("started"))
    return false;
  const newId = random.uuid();
  const { config: remaining } = await acceptor.change(undefined, (now) =>
    abandonBootstrap(now, newId),
  );
  if (remaining === undefined)
    log("warn", "tc.founding.abandoned", { cluster_id: config.clusterId });
  return remaining === undefined;
}
