/** Keeps a server's list of islands in step with the voter configuration. Pure. */
import type { VoterConfig } from "../../../../api/islands.ts";
import {
  type IslandList,
  type ListedServer,
  withFormer,
  withServer,
} from "../../ports/island-list.ts";

/**
 * Lists those of the servers in `seen` whose islands `config` names, and drops the servers of
 * removed islands. An older configuration, or one of another cluster, drops nothing: the store that
 * holds it may have been restored, or may not have been admitted yet.
 */
export function withConfig(
  list: IslandList,
  { clusterId, epoch, islands }: VoterConfig,
  seen: readonly ListedServer[],
): IslandList {
  const isNamed = ({ backendHash = "" }: ListedServer): boolean => islands.includes(backendHash);
  let next = list;
  for (const server of seen.filter(isNamed)) {
    const before = list.servers.find(({ endpoint }) => endpoint === server.endpoint);
    const isKnown = before?.clusterId === clusterId && before.backendHash === server.backendHash;
    next = withServer(next, isKnown ? server : { ...server, clusterId, epoch });
  }
  const removed = next.servers.filter(
    (one) => one.clusterId === clusterId && (one.epoch ?? epoch) < epoch && !isNamed(one),
  );
  // A standby that has never responded is known only by its island's name.
  const isNameRemoved = (name: string | undefined): boolean =>
    removed.some((one) => one.name === name) &&
    !next.servers.some((one) => one.name === name && isNamed(one));
  const standbys = next.servers
    .filter((one) => one.backendHash === undefined && isNameRemoved(one.name))
    .map((one) => ({
      ...one,
      backendHash: removed.find(({ name }) => name === one.name)?.backendHash,
    }));
  return withFormer(next, [...removed, ...standbys]);
}
