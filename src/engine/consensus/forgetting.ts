/**
 * Old votes are forgotten below a mark in time, and only when nobody can need them any more: every
 * island has stopped taking such ids in and holds none, and a majority of the voters has agreed.
 * The clock only proposes the mark.
 */
import { failure } from "../../api/errors.ts";
import type { VoterConfig } from "../../api/islands.ts";
import { raiseWatermarks } from "./acceptor-state.ts";
import type { Directory } from "./directory.ts";
import type { IslandParts } from "./island-parts.ts";
import type { Proposer } from "./proposer.ts";
import { nameOf } from "./voters.ts";

/** Seconds by which a mark stays behind, so that islands with slower clocks accept it. */
const skewSecondsMax = 60;

/** The youngest mark that this island accepts. */
export function latestMark({ clock, retentionSeconds }: IslandParts): number {
  return Math.floor(clock.wallMs() / 1000) - retentionSeconds;
}

/**
 * Forgets what is older than the retention, or than `atLeast`. @throws if somebody holds it back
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
  // Whatever is registered and no island is an external resource manager.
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
  // The other islands learn the mark when they next ask this one for its standing.
  await parts.book.change(undefined, (now) =>
    now.config?.clusterId === config.clusterId ? raiseWatermarks(now, { votesFrom: mark }) : now,
  );
  for (const voter of config.voters.filter(({ store }) => store !== undefined)) {
    await directory.storeOf(voter).book({ storeId: voter.storeId, config, votesFrom: mark });
  }
}
