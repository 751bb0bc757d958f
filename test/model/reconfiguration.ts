/** Reconfiguration: the early copy, the vote on the next configuration, and the final copy. */
import type { Voter, VoterConfig } from "../../src/api/islands.ts";
import type { AcceptorState } from "../../src/features/islands/engine/consensus/acceptor-state.ts";
import {
  type ConfigChange,
  isAmong,
  majorityOf,
  successor,
} from "../../src/features/islands/engine/consensus/voters.ts";
import { decideNext } from "./proposer.ts";
import { type Steps, unlessRefused } from "./simulation.ts";
import type { Page, Store } from "./store.ts";

/** The island that acts, and the acceptor states that its last poll returned. */
export interface Poll {
  readonly home: Store;
  readonly seen: ReadonlyMap<string, AcceptorState>;
}

interface CopyProgress {
  readonly passes: ReadonlyMap<string, number>;
  readonly targets: readonly Voter[];
}

export function present({ seen }: Poll, voter: Voter): AcceptorState | undefined {
  const acceptorState = seen.get(voter.backendHash ?? voter.store ?? "");
  return acceptorState?.storeId === voter.storeId ? acceptorState : undefined;
}

function reachable(poll: Poll, voters: readonly Voter[]): Voter[] {
  return poll.home.simulation.shuffled(voters.filter((voter) => present(poll, voter)));
}

export function* changeVoters(poll: Poll, config: VoterConfig, change: ConfigChange): Steps {
  const { home } = poll;
  const wanted = successor(config, change);
  const sources = reachable(poll, config.voters).slice(0, majorityOf(config.voters));
  const targets = new Set(reachable(poll, wanted.voters));
  if (sources.length < majorityOf(config.voters)) return;
  const passes = new Map<string, number>();
  for (const source of sources) {
    const page = yield* copy(home, config, { source, since: undefined }, targets);
    if (page !== undefined) passes.set(source.storeId, page.pass);
  }
  if (targets.size < majorityOf(wanted.voters)) return;
  const next = yield* decideNext(home, config, wanted);
  if (next === undefined) return;
  yield;
  if (!unlessRefused(() => home.change(undefined, (now) => home.adoptConfig(now, next)))) return;
  yield* startVoters(poll, next, { passes, targets: [...targets] });
}

/** Starts the voters that respond and have not started yet. */
export function* startVoters(poll: Poll, config: VoterConfig, copied?: CopyProgress): Steps {
  const { home } = poll;
  const { simulation } = home;
  const voters = reachable(poll, config.voters);
  const started = voters.filter((one) => (present(poll, one)?.votedEpoch ?? 0) >= config.epoch);
  const targets = new Set(voters.filter((one) => !started.includes(one)));
  if (targets.size === 0) return;
  const sources = [...started, ...reachable(poll, config.previous)];
  const isReady =
    started.length === 0 && config.epoch === 1
      ? yield* bootstrap(home, config)
      : yield* inheritVotes(home, config, { sources, copied }, targets);
  if (!isReady) return;
  for (const target of targets) {
    yield* simulation.call(home, target, "last page", (store) =>
      store.begin(target.storeId, config),
    );
  }
}

function* bootstrap(home: Store, config: VoterConfig): Steps<boolean> {
  const voters = new Set(config.voters);
  yield* sendPage(home, config, {}, voters);
  return voters.size === config.voters.length || !home.simulation.keeps("bootstrap");
}

function* inheritVotes(
  home: Store,
  config: VoterConfig,
  {
    sources,
    copied,
  }: { readonly sources: readonly Voter[]; readonly copied: CopyProgress | undefined },
  targets: Set<Voter>,
): Steps<boolean> {
  const { simulation } = home;
  const isRecovery = config.recoveredAt === config.epoch;
  let needed = isRecovery ? config.previous.length : majorityOf(config.previous);
  if (!simulation.keeps(isRecovery ? "allSurvivors" : "copyMajority")) needed = 1;
  const hasCopies =
    !simulation.keeps("sameTargets") ||
    [...targets].every((one) => isAmong(copied?.targets ?? [], one));
  const read = new Set<string>();
  let hasEarlier = false;
  for (const source of sources) {
    let since = hasCopies ? copied?.passes.get(source.storeId) : undefined;
    if (since !== undefined && !simulation.keeps("difference")) since += 1;
    const page = yield* copy(home, config, { source, since }, targets);
    if (page === undefined) continue;
    if (page.votedEpoch >= config.epoch) return true;
    if (!simulation.keeps("startedSource") && isAmong(config.voters, source)) return true;
    const hasVoted = isRecovery || page.votedEpoch === config.epoch - 1;
    if (!isAmong(config.previous, source) || !(hasVoted || simulation.keeps("idleSource")))
      continue;
    read.add(source.storeId);
    hasEarlier ||= hasVoted;
    if (read.size >= needed && hasEarlier) return true;
  }
  return false;
}

function* copy(
  home: Store,
  config: VoterConfig,
  { source, since }: { readonly source: Voter; readonly since: number | undefined },
  targets: Set<Voter>,
): Steps<Page | undefined> {
  const page = yield* home.simulation.call(home, source, "scan", (store) =>
    store.read(source.storeId, config, since),
  );
  if (page !== undefined) yield* sendPage(home, config, { ...page, source }, targets);
  return page;
}

/** Removes the targets that fail. */
function* sendPage(
  home: Store,
  config: VoterConfig,
  page: Partial<Page> & { readonly source?: Voter },
  targets: Set<Voter>,
): Steps {
  for (const target of [...targets]) {
    if (target.storeId === page.source?.storeId) continue;
    const isTaken = yield* home.simulation.call(home, target, "page", (store) =>
      store.take(target.storeId, config, page),
    );
    if (isTaken === undefined) targets.delete(target);
  }
}
