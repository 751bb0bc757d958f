/**
 * Deletes old votes by raising a watermark. The votes on transactions whose ids are older than the
 * watermark may be deleted once nobody can need them: every island refuses such ids and holds none
 * undecided, and a majority of the voters has accepted the watermark. The clock only proposes the
 * watermark; safety does not depend on it.
 */
import { failure } from "../../api/errors.ts";
import type { VoterConfig } from "../../api/islands.ts";
import { raiseWatermarks } from "./acceptor-state.ts";
import type { Directory } from "./directory.ts";
import type { IslandParts } from "./island-parts.ts";
import type { Proposer } from "./proposer.ts";
import { nameOf } from "./voters.ts";

/** Seconds by which a proposed watermark lags, so that islands with slower clocks accept it. */
const skewSecondsMax = 60;

/** The latest watermark that this island accepts, in Unix seconds. */
export function latestMark({ clock, retentionSeconds }: IslandParts): number {
  return Math.floor(clock.wallMs() / 1000) - retentionSeconds;
}

/**
 * Raises the watermark to the start of the retention, or to `atLeast` if that is later.
 * @throws txn_pending if an island is unreachable or still holds an older transaction
 */
export async function forgetOld(
  parts: IslandParts,
  { directory, proposer }: { readonly directory: Directory; readonly proposer: Proposer },
  config: VoterConfig,
  atLeast = 0,
): Promise<void> {
  const skew = Math.min(skewSecondsMax, Math.ceil(parts.retentionSeconds / 10));
  const mark = Math.max(atLeast, latestMark(parts) - skew);
  if (mark <= parts.standing().votesFrom) return;
  // A registered backend that is not an island is an external resource manager.
  const external = [...parts.node.backends().keys()].filter((hash) => !directory.islands.has(hash));
  const close = async (backendHash: string): Promise<readonly string[]> => {
    const name = nameOf({ backendHash });
    return await directory
      .island(backendHash)
      .close({ joinsFrom: mark })
      .then(({ open }) => (open === 0 ? [] : [`${name} holds ${open} older transactions`]))
      .catch((error: unknown) => [`${name}: ${String(error)}`]);
  };
  const holders = [...new Set([...config.islands, ...external])];
  const reasons = (await Promise.all(holders.map(close))).flat();
  if (reasons.length > 0) throw failure("txn_pending", reasons.join("; "));
  await proposer.acceptMark(config, mark);
  // The other islands learn the watermark when they next poll this one.
  await parts.book.change(undefined, (now) =>
    now.config?.clusterId === config.clusterId ? raiseWatermarks(now, { votesFrom: mark }) : now,
  );
  for (const voter of config.voters.filter(({ store }) => store !== undefined)) {
    await directory.storeOf(voter).book({ storeId: voter.storeId, config, votesFrom: mark });
  }
}
