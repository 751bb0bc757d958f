/** A change of voters: the early copy, the vote on the successor, and the rest of the votes. */
import type { Voter, VoterConfig } from "../../src/api/islands.ts";
import type { AcceptorState } from "../../src/engine/consensus/acceptor-state.ts";
import {
  type ConfigChange,
  isAmong,
  majorityOf,
  successor,
} from "../../src/engine/consensus/voters.ts";
import { decideNext } from "./proposer.ts";
import type { Page, Store } from "./store.ts";
import { type Steps, unlessRefused } from "./world.ts";

/** An island at work, and what the stores said when it last asked them. */
export interface Sight {
  readonly home: Store;
  readonly seen: ReadonlyMap<string, AcceptorState>;
}

interface Copied {
  readonly passes: ReadonlyMap<string, number>;
  readonly targets: readonly Voter[];
}

export function present({ seen }: Sight, voter: Voter): AcceptorState | undefined {
  const standing = seen.get(voter.backendHash ?? voter.store ?? "");
  return standing?.storeId === voter.storeId ? standing : undefined;
}

function answering(sight: Sight, voters: readonly Voter[]): Voter[] {
  return sight.home.world.shuffled(voters.filter((voter) => present(sight, voter)));
}

export function* changeVoters(sight: Sight, config: VoterConfig, change: ConfigChange): Steps {
  const { home } = sight;
  const wanted = successor(config, change);
  const sources = answering(sight, config.voters).slice(0, majorityOf(config.voters));
  const targets = new Set(answering(sight, wanted.voters));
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
  if (!unlessRefused(() => home.change(undefined, (now) => home.informed(now, next)))) return;
  yield* letBegin(sight, next, { passes, targets: [...targets] });
}

/** Lets those voters begin that answer and have not. */
export function* letBegin(sight: Sight, config: VoterConfig, copied?: Copied): Steps {
  const { home } = sight;
  const { world } = home;
  const voters = answering(sight, config.voters);
  const begun = voters.filter((one) => (present(sight, one)?.votedEpoch ?? 0) >= config.epoch);
  const targets = new Set(voters.filter((one) => !begun.includes(one)));
  if (targets.size === 0) return;
  const sources = [...begun, ...answering(sight, config.previous)];
  const isReady =
    begun.length === 0 && config.epoch === 1
      ? yield* found(home, config)
      : yield* takeOver(home, config, { sources, copied }, targets);
  if (!isReady) return;
  for (const target of targets) {
    yield* world.call(home, target, "last page", (store) => store.begin(target.storeId, config));
  }
}

function* found(home: Store, config: VoterConfig): Steps<boolean> {
  const voters = new Set(config.voters);
  yield* hand(home, config, {}, voters);
  return voters.size === config.voters.length || !home.world.keeps("founding");
}

function* takeOver(
  home: Store,
  config: VoterConfig,
  { sources, copied }: { readonly sources: readonly Voter[]; readonly copied: Copied | undefined },
  targets: Set<Voter>,
): Steps<boolean> {
  const { world } = home;
  const isRecovery = config.recoveredAt === config.epoch;
  let needed = isRecovery ? config.previous.length : majorityOf(config.previous);
  if (!world.keeps(isRecovery ? "allSurvivors" : "takeBooks")) needed = 1;
  const hasCopies =
    !world.keeps("sameTargets") || [...targets].every((one) => isAmong(copied?.targets ?? [], one));
  const read = new Set<string>();
  let hasEarlier = false;
  for (const source of sources) {
    let since = hasCopies ? copied?.passes.get(source.storeId) : undefined;
    if (since !== undefined && !world.keeps("difference")) since += 1;
    const page = yield* copy(home, config, { source, since }, targets);
    if (page === undefined) continue;
    if (page.votedEpoch >= config.epoch) return true;
    if (!world.keeps("begunSource") && isAmong(config.voters, source)) return true;
    const hasVoted = isRecovery || page.votedEpoch === config.epoch - 1;
    if (!isAmong(config.previous, source) || !(hasVoted || world.keeps("idleSource"))) continue;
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
  const page = yield* home.world.call(home, source, "reading", (store) =>
    store.read(source.storeId, config, since),
  );
  if (page !== undefined) yield* hand(home, config, { ...page, source }, targets);
  return page;
}

/** Removes the targets that fail. */
function* hand(
  home: Store,
  config: VoterConfig,
  page: Partial<Page> & { readonly source?: Voter },
  targets: Set<Voter>,
): Steps {
  for (const target of [...targets]) {
    if (target.storeId === page.source?.storeId) continue;
    const isTaken = yield* home.world.call(home, target, "page", (store) =>
      store.take(target.storeId, config, page),
    );
    if (isTaken === undefined) targets.delete(target);
  }
}
