/** Computes voter configurations: the first one, and those that should follow it. Pure. */
import type { AcceptorReport, Voter, VoterConfig } from "../../../../api/islands.ts";

export { majorityOf, voterName as nameOf } from "../../api/island-health.ts";

export function isAmong(voters: readonly Voter[], { storeId }: Pick<Voter, "storeId">): boolean {
  return voters.some((voter) => voter.storeId === storeId);
}

/** True for a cluster of one island without a witness. */
export function isAlone({ islands, voters }: VoterConfig): boolean {
  return islands.length === 1 && voters.every(({ store }) => store === undefined);
}

type VoterState = Pick<AcceptorReport, "storeId" | "votedEpoch"> & {
  readonly config?: VoterConfig | undefined;
};

/** True if the store has copied the earlier votes, and now votes in its newest configuration. */
export function isVoting({ config, votedEpoch, storeId }: VoterState): boolean {
  return config?.epoch === votedEpoch && isAmong(config.voters, { storeId });
}

/** An even number of voters tolerates no more failures than one fewer, so the last has no vote. */
export function oddCount(candidates: readonly Voter[]): readonly Voter[] {
  return candidates.length % 2 === 0 ? candidates.slice(0, -1) : candidates;
}

/**
 * The first configuration. Two servers that know the same stores compute the same one, and so do
 * not block each other.
 */
export function bootstrapConfig(islands: readonly Voter[]): VoterConfig {
  return {
    clusterId: islands[0]?.storeId ?? "",
    epoch: 1,
    islands: islands.map(({ backendHash = "" }) => backendHash),
    voters: oddCount(islands),
    previous: [],
  };
}

/**
 * The progress of one voter of the first configuration; "lost" means that it will never adopt it.
 */
export function bootstrapProgress(config: VoterConfig, voter: Voter, seen: VoterState) {
  const { config: theirs = config } = seen;
  const isOurs = theirs.clusterId === config.clusterId;
  if (isOurs && theirs.epoch > 1) return "started";
  if (seen.storeId !== voter.storeId || !isOurs || !isSameVoters(theirs.voters, config.voters)) {
    return "lost";
  }
  return seen.votedEpoch > 0 ? "started" : "waiting";
}

export type ConfigChange = Partial<Pick<VoterConfig, "islands" | "voters" | "named">>;

export function successor(config: VoterConfig, change: ConfigChange): VoterConfig {
  return { ...config, ...change, epoch: config.epoch + 1, previous: config.voters };
}

/** A recovery skips this many epochs, to get ahead of any that the lost voters may have reached. */
const recoveryEpochs = 1_000;

/**
 * The configuration after the loss of a majority. It inherits the votes of all surviving stores.
 */
export function recoveryConfig(config: VoterConfig, survivors: readonly Voter[]): VoterConfig {
  const epoch = config.epoch + recoveryEpochs;
  const left = survivors.filter(({ store }) => store === undefined);
  const { islands, voters } = bootstrapConfig(left);
  const { clusterId } = config;
  return { clusterId, epoch, islands, voters, previous: survivors, recoveredAt: epoch };
}

export function isSameAddress(one: Omit<Voter, "storeId">, other: Omit<Voter, "storeId">): boolean {
  return one.backendHash === other.backendHash && one.store === other.store;
}

/**
 * The voters that the cluster should have, given its stores that respond. An unreachable voter
 * keeps its vote, and a voter with a new store id replaces its former self. `successors` maps the
 * hash of an unreachable island to that of the island at its endpoint, which takes over its vote.
 */
export function dueVoters(
  config: VoterConfig,
  present: readonly Voter[],
  successors: ReadonlyMap<string, string> = new Map(),
): readonly Voter[] {
  const heirs = present.filter((one) => !config.voters.some((voter) => isSameAddress(one, voter)));
  const heirOf = ({ backendHash = "" }: Omit<Voter, "storeId">): Voter | undefined =>
    heirs.find((one) => isSameAddress(one, { backendHash: successors.get(backendHash) ?? "" }));
  const current = (address: Omit<Voter, "storeId">): Voter | undefined => {
    const voter = config.voters.find((one) => isSameAddress(one, address));
    // A copy that responds beside its original does not replace it.
    if (voter !== undefined && isAmong(present, voter)) return voter;
    return present.find((one) => isSameAddress(one, address)) ?? voter;
  };
  const addresses =
    config.named === true ? config.voters : config.islands.map((backendHash) => ({ backendHash }));
  const voters = new Set<Voter>();
  for (const address of addresses) {
    const own = current(address);
    const heir = heirOf(address);
    const voter = own && heir && !voters.has(heir) ? heir : own;
    if (voter !== undefined) voters.add(voter);
  }
  return oddCount([...voters]);
}

/**
 * The change that removes an island. Its vote passes to an island of `present` that has none, or
 * one more voter goes: an unreachable one if possible, else a witness, else the last.
 */
export function withoutIsland(
  config: VoterConfig,
  backendHash: string,
  present: readonly Voter[],
): ConfigChange {
  const islands = config.islands.filter((hash) => hash !== backendHash);
  const voters = config.voters.filter((one) => one.backendHash !== backendHash);
  if (voters.length === config.voters.length) return { islands };
  const hasNoVote = (one: Voter): boolean =>
    one.store === undefined && !config.voters.some((voter) => isSameAddress(one, voter));
  const heir = present.find(hasNoVote);
  if (heir !== undefined) return { islands, voters: [...voters, heir] };
  const rank = (one: Voter): number => (isAmong(present, one) ? Number(Boolean(one.store)) : 2);
  const rest = voters.toSorted((one, other) => rank(one) - rank(other)).slice(0, -1);
  // A single voter is not what an operator has chosen, so lockd chooses again from here on.
  return { islands, voters: rest, named: rest.length > 1 ? config.named : undefined };
}

export function isSameVoters(one: readonly Voter[], other: readonly Voter[]): boolean {
  return one.length === other.length && one.every((voter) => isAmong(other, voter));
}
