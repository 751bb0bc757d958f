/**
 * One run of the workload in which keys and messages join the id of a lease or delivery. Half of
 * the seeds have no faults but the planned restarts, because the law needs calls that succeed.
 */
import { recordName } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { txnPrefix } from "../../../src/engine/transactions/txn-record.ts";
import { Caller } from "../caller.ts";
import { Cluster } from "../cluster.ts";
import { drawFaults, type FaultKind, Faults } from "../faults.ts";
import type { Mutant } from "../mutant.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import type { StoreTruth } from "../store-truth.ts";
import { thresholdsOf } from "../thresholds.ts";
import { Trace } from "../trace.ts";
import { withoutDoubles } from "../txn-move/simulation.ts";
import { Attempt } from "./attempt.ts";
import { type Effects, judge } from "./checks.ts";
import { drawPlan } from "./plan.ts";

const clients = 4;
const rounds = 3;
/** Virtual milliseconds for the clients' work, then for hung calls and leases to end. */
const workMsMax = 30 * 60_000;
const settleMs = 120_000;

/** The name of a count in the summary. */
export const splitCommits = "commits in several batches";

export async function runJoinsSeed(
  seed: number,
  options: { readonly mutant?: Mutant; readonly trace?: boolean } = {},
) {
  const uninstall = options.mutant?.install?.();
  try {
    return await simulate(seed, new Trace(options.trace === true), options.mutant);
  } finally {
    uninstall?.();
  }
}

async function simulate(seed: number, trace: Trace, mutant: Mutant | undefined) {
  const rng = new Rng(seed, "joins simulation");
  const exclusive = rng.chance(0.45);
  const hasFaults = rng.chance(0.5);
  const kind = { exclusive, clockFaults: false };
  const rates = hasFaults
    ? withoutDoubles(drawFaults(rng.fork("rates"), kind))
    : new Map<FaultKind, number>();
  trace.note(0, JSON.stringify({ exclusive, faults: [...rates.keys()] }));
  const scheduler = new Scheduler(rng.fork("ties"));
  const faults = new Faults(rng.fork("faults"), rates);
  const setup = { ...kind, nodes: exclusive ? 1 : rng.pick([2, 3]), hasDatedIds: true };
  const thresholds = thresholdsOf(seed, [6]);
  const cluster = new Cluster({ rng, scheduler, faults, trace, mutant, thresholds, ...setup });
  const { nodes, network } = cluster;
  const attempts: Attempt[] = [];
  const all = Array.from({ length: clients }, (_, number) => {
    const own = { name: `c${number}`, number, rng: rng.fork(`c${number}`) };
    const caller = new Caller({ ...own, nodes, network, scheduler, rounds, pauseMs: 2_000 });
    const round = (at: number): Promise<void> => {
      const name = `${own.name}-${at}`;
      const home = own.rng.pick(nodes);
      const other = nodes.find((node) => node !== home) ?? home;
      const attempt = new Attempt(drawPlan(own.rng), {
        name,
        caller,
        scheduler,
        home,
        other,
        exclusive,
      });
      trace.note(scheduler.now, `${name} plans ${JSON.stringify(attempt.plan)}`);
      attempts.push(attempt);
      return attempt.run();
    };
    return { run: () => caller.rounds(round) };
  });
  cluster.startFaults();
  await cluster.runAll(all, workMsMax);
  await cluster.stopFaults(settleMs);
  await cluster.sweepAll(1, 5_000);
  const counts = check(cluster, attempts, hasFaults);
  return { seed, violations: cluster.violations, counts, ...cluster.summary() };
}

/** Reports the violations to the cluster, and returns the counts of the summary. */
function check(cluster: Cluster, attempts: readonly Attempt[], hasFaults: boolean) {
  const counts: Record<string, number> = { transactions: attempts.length };
  if (cluster.splitCommits.count > 0) counts[splitCommits] = cluster.splitCommits.count;
  const effects = effectsIn(cluster.truth);
  for (const attempt of attempts) {
    const { violations, counted } = judge(attempt, effects, hasFaults);
    for (const [property, text] of violations) {
      cluster.violate(property, `${text}; ${attempt.name} is ${JSON.stringify(attempt.plan)}`);
    }
    for (const name of counted) counts[name] = (counts[name] ?? 0) + 1;
  }
  for (const { name } of cluster.truth.objects(txnPrefix)) {
    cluster.violate("P11 progress", `${name} is never finished`);
  }
  cluster.checkOutcomes();
  return counts;
}

function effectsIn(truth: StoreTruth): Effects {
  const payloads = truth.objects(messagePrefix).flatMap(({ name, bytes }) => {
    const { staged, payload } = decodeMessage(name, bytes).message;
    const { location } = payload;
    const isVisible = staged === undefined && location.kind === "inline";
    return isVisible ? Buffer.from(location.bytes).toString() : [];
  });
  const hasState = (key: string): boolean => {
    const name = recordName("default", key);
    const stored = truth.durable.get(name);
    return stored !== undefined && decodeRecord(name, stored.bytes).record.state !== undefined;
  };
  return {
    hasState,
    timesOf({ kind, name }) {
      if (kind === "key") return Number(hasState(name));
      const count = payloads.filter((payload) => payload === name).length;
      return kind === "sent" ? count : Number(count === 0);
    },
  };
}
