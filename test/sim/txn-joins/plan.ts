/** What a client does in one transaction: where its id comes from, what joins it, how it ends. */
import { maxTtlSeconds } from "../node.ts";
import type { Rng } from "../rng.ts";

const byOthers = [
  "commit by id",
  "rollback by id",
  "second holder commits",
  "second holder rolls back",
  "expiry",
] as const;
const ofLease = ["release", "update-and-release", "release with decide", "rollback"] as const;

/** The sources of an id, and the endings that each can have. */
export const endings = {
  "lease under a chosen id": [...ofLease, ...byOthers],
  "plain lease": [...ofLease, ...byOthers],
  "delivery under a chosen id": ["ack", "nack", ...byOthers],
  "plain delivery": ["ack", "batch ack", "nack", ...byOthers],
  "stateful delivery": ["ack", "nack", ...byOthers],
} as const;

export type Source = keyof typeof endings;
export type Ending = (typeof endings)[Source][number];

export const joinKinds = ["message", "batch", "changed key", "unchanged key", "delivery"] as const;

export interface Join {
  readonly kind: (typeof joinKinds)[number];
  /** It is sent to another process than the first holder's, if the store has one. */
  readonly isElsewhere: boolean;
  /** The first holder's process restarts just before. */
  readonly followsRestart: boolean;
}

export interface Plan {
  readonly source: Source;
  readonly ttlSeconds: number;
  /** When the first holder changes its key, or the state of its job. */
  readonly change: "never" | "before the joins" | "after the joins";
  readonly joins: readonly Join[];
  /** How long the first holder works after the joins. */
  readonly workSeconds: number;
  readonly renews: boolean;
  readonly restartsAfterJoins: boolean;
  readonly ending: Ending;
  /** The other holders then finish as if nothing had happened. Otherwise their leases expire. */
  readonly othersFinish: boolean;
}

export const isChosen = (source: Source): boolean => source.endsWith("chosen id");
export const isLease = (source: Source): boolean => source.includes("lease");
export const isCommit = (ending: Ending): boolean => !/roll|nack|expiry/.test(ending);
export const isByOther = (ending: Ending): boolean => /by id|second holder/.test(ending);

/** True for a participant that has a holder of its own, who can decide the transaction. */
export const hasHolder = ({ kind }: Join): boolean => kind === "changed key" || kind === "delivery";

export function drawPlan(rng: Rng): Plan {
  const source = rng.weighted<Source>({
    "lease under a chosen id": 1,
    "plain lease": 5,
    "delivery under a chosen id": 1,
    "plain delivery": 2,
    "stateful delivery": 2,
  });
  const all: readonly Ending[] = endings[source];
  const ownCommits = all.filter((ending) => isCommit(ending) && !isByOther(ending));
  const ending = rng.pick(rng.chance(0.4) ? ownCommits : all);
  const drawJoin = (kinds: readonly Join["kind"][]): Join => ({
    kind: rng.pick(kinds),
    isElsewhere: rng.chance(0.5),
    followsRestart: rng.chance(isByOther(ending) ? 0.5 : 0.2),
  });
  const joins = Array.from({ length: rng.pick([1, 1, 2, 3]) }, () => drawJoin(joinKinds));
  if (ending.startsWith("second holder") && !joins.some(hasHolder)) {
    joins[0] = drawJoin(["changed key", "delivery"]);
  }
  const renews = rng.chance(0.5);
  // The default TTL is 30 s. Joined leases last 60 s, and are not renewed.
  const longest = renews && !joins.some(hasHolder) ? 80 : 50;
  const canChange = isLease(source) || source === "stateful delivery";
  return {
    source,
    ttlSeconds: renews ? rng.pick([12, 30, maxTtlSeconds]) : maxTtlSeconds,
    change: canChange ? rng.pick(["never", "before the joins", "after the joins"]) : "never",
    joins,
    workSeconds: rng.pick([0, 0, 25, 35, longest]),
    renews,
    restartsAfterJoins: rng.chance(0.2),
    ending,
    othersFinish: rng.chance(0.5),
  };
}
