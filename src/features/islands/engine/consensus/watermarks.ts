/**
 * Deletes old votes by raising a watermark. The votes on transactions whose ids are older than the
 * watermark may be deleted once nobody can need them: every island refuses such ids and holds none
 * undecided, and a majority of the voters has accepted the watermark. The clock only proposes the
 * watermark; safety does not depend on it.
 */

import { failure } from "../../../../api/errors.ts";
import type { VoterConfig } from "../../../../api/islands.ts";
import { toSeconds, toSecondsUp } from "../../../../engine/time/seconds.ts";
import { raiseWatermarks } from "./acceptor-state.ts";
import type { IslandServices } from "./dependencies.ts";
import type { Directory } from "./directory.ts";
import type { Proposer } from "./proposer.ts";

export interface WatermarkDependencies
  extends Pick<IslandServices, "clock" | "retentionMs" | "node" | "acceptor" | "acceptorState"> {
  readonly directory: Directory;
  readonly proposer: Pick<Proposer, "acceptWatermark">;
}

/** Seconds by which a proposed watermark lags, so that islands with slower clocks accept it. */
const skewSecondsMax = 60;

/** The latest watermark that this island accepts. Watermarks count Unix seconds, as xids do. */
export function latestWatermark({
  clock,
  retentionMs,
}: Pick<IslandServices, "clock" | "retentionMs">): number {
  return toSeconds(clock.wallMs() - retentionMs);
}

/**
 * Raises the watermark to the start of the retention, or to `atLeast` if that is later.
 * @throws txn_pending if an island is unreachable or still holds an older transaction
 */
export async function advanceWatermark(
  deps: WatermarkDependencies,
  config: VoterConfig,
  atLeast = 0,
): Promise<void> {
  const { directory, proposer } = deps;
  const skew = Math.min(skewSecondsMax, toSecondsUp(deps.retentionMs / 10));
  const watermark = Math.max(atLeast, latestWatermark(deps) - skew);
  if (watermark <= deps.acceptorState().votesFrom) return;
  // A registered backend that is not an island is an external resource manager.
  const { removed = [] } = deps.acceptorState();
  const isExternal = (hash: string) => !directory.islands.has(hash) && !removed.includes(hash);
  const external = [...deps.node.backends().keys()].filter(isExternal);
  const close = async (backendHash: string): Promise<readonly string[]> => {
    const name = directory.nameOf({ backendHash });
    return await directory
      .island(backendHash)
      .close({ joinsFrom: watermark })
      .then(({ open }) => (open === 0 ? [] : [`${name} holds ${open} older transactions`]))
      .catch((error: unknown) => [`${name}: ${String(error)}`]);
  };
  const backends = [...new Set([...config.islands, ...external])];
  const reasons = (await Promise.all(backends.map(close))).flat();
  if (reasons.length > 0) throw failure("txn_pending", reasons.join("; "));
  await proposer.acceptWatermark(config, watermark);
  // The other islands learn the watermark when they next poll this one.
  await deps.acceptor.change(undefined, (now) =>
    now.config?.clusterId === config.clusterId
      ? raiseWatermarks(now, { votesFrom: watermark })
      : now,
  );
  for (const voter of config.voters.filter(({ store }) => store !== undefined)) {
    await directory.storeOf(voter).book({ storeId: voter.storeId, config, votesFrom: watermark });
  }
}
