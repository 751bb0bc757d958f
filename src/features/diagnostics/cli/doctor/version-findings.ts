/** Compares the versions of servers with that of this program. */

import type { IslandsStatus } from "../../../../api/islands.ts";
import type { HaStatus, Overview } from "../../../../api/observation.ts";
import { type Finding, okFinding, warnFinding } from "../../../../cli/output/finding.ts";
import { islandVersion, unnumbered } from "../../../../cli/server-versions.ts";
import { voterIn } from "../../../islands/entry.ts";

const fix = "upgrade the older of the two; see docs/operations/upgrading.md";

/** The responses that may hold a server's version. Each is undefined if the server gave none. */
export interface VersionSources {
  readonly ha: Partial<HaStatus> | undefined;
  readonly overview?: Pick<Overview, "version"> | undefined;
}

/** Returns no finding for a server that has sent neither its role nor an overview. */
export function serverVersionFindings(
  label: string,
  own: string,
  { ha, overview }: VersionSources,
): Finding[] {
  const hasRole = ha?.active !== undefined;
  if (!hasRole && overview === undefined) return [];
  // A standby that gives an overview has forwarded the call, so the version in it is the owner's.
  const version = ha?.version ?? (ha?.active === false ? undefined : overview?.version);
  if (version === own) {
    return [{ ...okFinding("server version", `${label} has ${own}, as this program`), version }];
  }
  const theirs =
    version === unnumbered.reported
      ? `${unnumbered.text} (all of which report ${version})`
      : (version ?? (hasRole ? unnumbered.text : "an unknown version"));
  const text = `${label} has ${theirs}, this program ${own}`;
  return [{ ...warnFinding("server version", text, fix), version }];
}

/** One warning for each other island that is known to have another version than this program. */
export function islandVersionFindings(status: IslandsStatus, own: string): Finding[] {
  return status.islands.flatMap((island) => {
    const { backendHash, version } = island;
    const theirs = islandVersion(status, island);
    if (backendHash === status.backendHash || theirs === undefined || theirs === own) return [];
    const text = `${voterIn(status, { backendHash })} has ${theirs}, this program ${own}`;
    return { ...warnFinding("island version", text, fix), version };
  });
}
