/** What `doctor` and `tc list` can say about the versions of servers. */
import type { IslandPeerStatus, IslandsStatus } from "../api/islands.ts";

/** Releases 0.1.0 to 0.3.0 all report 0.1.0 in the overview, and no version anywhere else. */
export const unnumbered = { reported: "0.1.0", text: "0.3.0 or earlier" } as const;

/**
 * The version of the server that owns an island's store, in words. Undefined if the island is
 * silent, or if the server that was asked is of 0.2.0 or 0.3.0, and so passes no versions on.
 */
export function islandVersion(status: IslandsStatus, island: IslandPeerStatus): string | undefined {
  if (island.version !== undefined) return island.version;
  if (island.backendHash === status.backendHash) return unnumbered.text;
  const passesOn = status.islands.some(({ version }) => version !== undefined);
  return island.reachable && passesOn ? unnumbered.text : undefined;
}
